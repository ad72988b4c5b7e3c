// Formats numbers and times.

export const NONE = "–";

const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const timeOfDay = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const day = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

/** @param {number[]} values */
export function sum(values = []) {
  return values.reduce((a, b) => a + b, 0);
}

/** @param {number | null | undefined} n */
export function count(n) {
  return n == null ? NONE : compact.format(n);
}

/** @param {number} n */
export function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  const power = Math.floor(Math.log2(Math.max(n, 1)) / 10);
  return `${Number((n / 1024 ** power).toFixed(1))} ${units[power]}`;
}

/** @param {number | null | undefined} ms */
export function duration(ms) {
  if (ms == null) return NONE;
  const units = Object.entries({ d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000 });
  const [unit, size] = units.find(([, length]) => ms >= length) ?? ["ms", 1];
  return `${Number((ms / size).toPrecision(3))} ${unit}`;
}

/** The local time, with the date unless it is today. @param {number} ms */
export function time(ms) {
  return (day.format(ms) === day.format() ? "" : `${day.format(ms)} `) + timeOfDay.format(ms);
}

/** @param {number} lo @param {number} hi exclusive */
export function range(lo, hi) {
  return hi - lo > 1 ? `${lo}–${hi - 1}` : `${lo}`;
}
