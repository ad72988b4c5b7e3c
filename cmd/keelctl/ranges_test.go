package main

import (
	"strings"
	"testing"
)

// column returns the rows of a table of one column, joined by spaces.
func (s shell) column(name, line string) string {
	s.Helper()
	_, rows, _ := strings.Cut(s.do(line+" --columns "+name), "\n")
	return strings.Join(strings.Fields(rows), " ")
}

func TestRangesOfMapsAndLists(t *testing.T) {
	t.Parallel()
	s := newShell(t, 2)
	s.do("state declare k n --kind map --user-key-type int64", "map put-all k n --key a -- -5 x -1 x 0 x 3 x 256 x",
		"state declare k s --kind map", "map put-all k s --key a a x ab x b x", "map put-all k s --key a --namespace w ac x",
		"state declare k t --kind map --user-key-type tuple(string,int64,bool)", "map put-all k t --key a (a,1,true) x (a,2,true) x (ab,1,true) x",
		"state declare k l --kind list", "list add-all k l --key a 1 2 3 4 5")
	for flags, want := range map[string]string{
		"n --from -1 --before 3": "-1 0", "n --after -1 --through 3 --reverse": "3 0", "n --reverse --limit 2": "256 3", "n --limit 1": "-5", "n --limit 0": "-5 -1 0 3 256",
		"s --prefix a": "a ab", "s --prefix a --namespace w": "ac", "s --before=": "", "s --prefix a --consistency follower": "a ab",
		"t --prefix (a)": "(a,1,true) (a,2,true)", "t --prefix (a,2)": "(a,2,true)", "t --prefix (ab,1,true)": "(ab,1,true)",
	} {
		s.same(flags+": "+s.column("userKey", "map entries --key a k "+flags), flags+": "+want)
	}
	s.same(s.column("userKey", "map keys k s --hex --key 61 --after 61"), "6162 62")
	for line, says := range map[string]string{
		"map entries k n --from 3 --before 0": "swap", "map remove-range k n --from 3 --before 0": "swap", "map entries k n --prefix 1": "use bounds",
		"map entries k n --from x": "--from", "map entries k n --from 1 --after 1": "none of the others", "map entries k t --prefix ()": "--prefix",
		"map remove-range k s": "map clear", "map remove-range k s --prefix=": "map clear", "map remove-range k s --from=": "map clear", "map remove-range k t --prefix ()": "--prefix",
		"list keep-last k l": "count", "list drop-first k l --count -1": "--count", "list get k l --first 1 --last 1": "none of the others",
	} {
		s.expect("", line+" --key a", exitUsage, says)
	}
	s.do("map remove-range k n --key a --after -5 --through 3", "map remove-range k s --key a --before=", "map remove-range k s --key a --prefix a")
	s.same(s.column("userKey", "map keys k n --key a")+" "+s.column("userKey", "scan k s"), "-5 256 b ac")

	s.same(s.do("list get k l --key a -o raw --first 2", "list get k l --key a -o raw --last 2", "list get k l --key a -o raw --last 0"), "1\n2\n4\n5\n")
	s.do("list drop-first k l --key a --count 1")
	s.same(s.column("value", "list get k l --key a"), "2 3 4 5")
	s.do("list keep-last k l --key a --count 2")
	s.same(s.column("value", "list get k l --key a"), "4 5")

	s.do("list add k l 6 --key b")
	s.same(s.column("key", "keys k l --key-groups "+s.column("group", "keys k n")), "a")
	s.same(s.column("value", "scan k l --key-groups "+s.column("group", "keys k n")), "4 5")
}

func TestTimerCommands(t *testing.T) {
	t.Parallel()
	s := newShell(t, 2)
	s.do("state declare k e --kind event-timers", "state declare k p --kind processing-timers",
		"timer set k e --key a --time 3000", "timer set k e --key b --time 0", "timer set k e --key a --namespace w --time 1970-01-01T01:00:02+01:00",
		"timer set k p --key a --time 1000", "timer set k p --key a --time 9999-01-01T00:00:00Z")
	s.same(s.column("timeMs", "timer due k e --watermark 2000"), "0 2000")
	s.same(s.column("time", "timer due k e --watermark 9000 --limit 1"), "1970-01-01T00:00:00Z")
	s.same(s.column("timeMs", "timer list k e --namespace w --consistency follower"), "2000")
	s.same(s.column("timeMs", "timer due k e --watermark 9000 --key-groups "+s.column("group", "timer list k e --namespace w")), "2000 3000")
	s.same(s.column("timeMs", "timer due k p"), "1000")
	s.expect("", "state drop k e", exitUsage, "holds 3 timers")
	s.do("timer delete k e --key a --namespace w --time 2000", "timer delete k e --key a --time 1")
	for line, says := range map[string]string{
		"set k e --key a": "time", "set k e --key a --time -1": "--time", "set k e --key a --time 1769860800000000": "milliseconds", "set k e --key a --time soon": "--time",
		"due k e": "--watermark", "due k e --watermark -1": "--watermark", "due k p --watermark 1": "--watermark", "due k p --limit 0": "limit", "due k p --namespace w": "timer list",
	} {
		s.expect("", "timer "+line, exitUsage, says)
	}
	s.same(s.column("timeMs", "timer due k e --watermark 9000"), "0 3000")

	s.do("state declare k j --kind job")
	for _, line := range []string{"scan k %", "keys k %", "watch k %", "value get k % --key a", "list add k % x --key a", "map entries k % --key a",
		"reducing add k % 1 --key a", "aggregating clear k % --key a", "merge-namespaces k % --key a --source w"} {
		s.expect("", strings.Replace(line, "%", "j", 1), exitRefused, "keelctl job show")
		s.expect("", strings.Replace(line, "%", "p", 1), exitRefused, "keelctl timer list")
	}
	s.do("state drop k e --yes", "state drop k j --yes")

	s.expect("", "state watermark k", exitNotFound, "event time")
	s.do("state declare k v --kind value --ttl 1h --ttl-time event")
	s.expect("", "state watermark k -o jsonl", exitDone, `"atLeast":null`)
	s.do("state watermark k 5000", "state watermark k 1000")
	s.expect("", "state watermark k -o jsonl", exitDone, `"atLeast":"1970-01-01T00:00:05Z"`)
}
