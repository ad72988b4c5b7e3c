package main

import "testing"

func TestImportReadsTimersInTheirUnit(t *testing.T) {
	t.Parallel()
	s := newShell(t, 1)
	const rows = `{"d":{"id":7,"at":1769860800}}` + "\n" + `{"d":{"id":7,"at":"2026-01-31T12:00:01Z"}}`
	const line = "import - k due --kind event-timers --key-column d.id --value-column d.at"
	s.expect(rows, line+" --dry-run", exitDone, "give --time-unit s")
	s.expect(rows, line+" --time-unit days", exitUsage, "use s, ms, us or ns")
	s.expect(rows, line+" --time-zone Paris", exitUsage, "Europe/Paris")
	s.expect(rows, line+" --time-unit s", exitDone, "")
	s.expect("", "export k due --format csv", exitDone, "7,,1769860800000\n7,,1769860801000\n")
}
