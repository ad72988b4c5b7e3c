// Builds elements. Strings always become text nodes, never markup.

/** @typedef {Node | string} Content */

/** @param {string} id */
export function byId(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`the page has no #${id}`);
  return found;
}

/**
 * @param {string} selector a tag and its classes, such as "span.badge.good"
 * @param {Content[]} children
 */
export function el(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElement(tag);
  element.classList.add(...classes);
  element.append(...children);
  return element;
}

/**
 * Updates an element in place, so that selections and tooltips survive a refresh.
 * @param {string} id
 * @param {Content[]} children
 */
export function show(id, ...children) {
  patch(byId(id), el("div", ...children));
}

/** @param {Node} shown @param {Node} wanted */
function patch(shown, wanted) {
  const have = [...shown.childNodes];
  const want = [...wanted.childNodes];
  have.slice(want.length).forEach((node) => node.remove());
  want.forEach((node, i) => {
    if (i >= have.length) shown.appendChild(node);
    else if (have[i].isEqualNode(node)) return;
    else if (have[i].cloneNode().isEqualNode(node.cloneNode())) patch(have[i], node);
    else have[i].replaceWith(node);
  });
}

/** @param {"good" | "warn" | "bad" | "info" | "absent"} tone @param {string} text */
export function badge(tone, text) {
  return el(`span.badge.${tone}`, text);
}

/**
 * @param {string[]} headings
 * @param {Content[][]} rows
 * @param {Content[]} empty what to show if there are no rows
 */
export function table(headings, rows, ...empty) {
  if (rows.length === 0) return el("p.empty", ...empty);
  return el(
    "table",
    el("thead", el("tr", ...headings.map((text) => el("th", text)))),
    el("tbody", ...rows.map((row) => el("tr", ...row.map((cell) => el("td", cell))))),
  );
}

/**
 * A bar with a dark and a light part, each a fraction of the full width.
 * @param {number} dark
 * @param {number} light
 */
export function bar(dark, light) {
  const parts = [el("i.leader"), el("i.follower")];
  [dark, light].forEach((fraction, i) => (parts[i].style.width = `${100 * fraction}%`));
  return el("div.bar", ...parts);
}
