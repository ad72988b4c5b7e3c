package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// feedLines returns the changes of a watch without their header, and its cursors.
func (s shell) feedLines(stdout string) (changes, cursors []string) {
	s.Helper()
	var line struct{ Kind, Cursor string }
	for text := range strings.Lines(stdout) {
		if s.check(json.Unmarshal([]byte(text), &line)); line.Kind == "Cursor" {
			cursors = append(cursors, line.Cursor)
		} else {
			changes = append(changes, strings.TrimSpace(strings.TrimPrefix(text, `{"apiVersion":"keelstate/v1","kind":"Change",`)))
		}
	}
	if line.Kind != "Cursor" {
		s.Fatalf("the output does not end with a cursor: %s", stdout)
	}
	return changes, cursors
}

func (s shell) changes(line string, want ...string) {
	s.Helper()
	got, _ := s.feedLines(s.do("watch " + line + " --until-caught-up"))
	s.same(strings.Join(got, "\n"), strings.Join(want, "\n"))
}

func firstChange(t *testing.T, endpoint string) string {
	s := shell{t, endpoint}
	s.do("state declare w v --kind value --feed", "value set w v 1 --key a")
	for _, format := range []string{"json", "yaml", "wide", "table"} {
		s.expect("", "watch w v --from oldest --limit 1 -o "+format, exitDone, "kf1_")
	}
	lines := slices.Collect(strings.Lines(s.do("watch w v --from oldest --limit 1")))
	return lines[slices.IndexFunc(lines, func(l string) bool { return strings.Contains(l, `"kind":"Change"`) })]
}

func TestWatchPrintsEveryOperation(t *testing.T) {
	t.Parallel()
	s := newShell(t, 2)
	s.do("state declare k m --kind map --value-type int64 --feed", "state declare k l --kind list --feed",
		"state declare k a --kind aggregating --function mean --value-type int64 --feed",
		"map put k m 7 --key a --user-key \x1b[2J", "map put k m --null --key a --user-key n --namespace w", "map remove k m --key a --user-key \x1b[2J",
		"map put-all k m b 1 --key a", "map remove-range k m --key a --from b --through c",
		"list add-all k l x y z --key a", "list drop-first k l --key a --count 1", "list keep-last k l --key a --count 1", "aggregating add k a 1 2 --key a")
	s.changes("k m --from oldest --columns op,userKey,value,lower,upper",
		`"op":"put","userKey":"\u001b[2J","value":7,"lower":null,"upper":null}`, `"op":"put","userKey":"n","value":null,"lower":null,"upper":null}`,
		`"op":"remove","userKey":"\u001b[2J","value":null,"lower":null,"upper":null}`, `"op":"put","userKey":"b","value":1,"lower":null,"upper":null}`,
		`"op":"remove-range","userKey":null,"value":null,"lower":"62","upper":"6300"}`)
	s.changes("k m --from oldest --namespace 77 --hex --columns key,namespace,null", `"key":"61","namespace":"77","null":true}`)
	s.changes("k l --from oldest --columns op,count", `"op":"append","count":null}`, `"op":"append","count":null}`, `"op":"append","count":null}`,
		`"op":"drop-first","count":1}`, `"op":"keep-last","count":1}`)
	s.changes("k l --from content --columns op,value,time", `"op":"append","value":"z","time":null}`)
	s.changes("k a --from oldest --columns op,value", `"op":"set","value":1.5}`)
	s.changes("k a")
}

func TestWatchResumesFromItsCursor(t *testing.T) {
	t.Parallel()
	s, file := newShell(t, 4), filepath.Join(t.TempDir(), "cursor")
	watch := "k v --columns value --cursor-file " + file
	s.do("state declare k v --kind value --feed-age 7d", "state declare k plain --kind value", "value set k v 0 --key a")
	s.changes(watch+" --from content", `"value":"0"}`)
	first, err := os.ReadFile(file)
	s.check(err)
	s.do("value set k v 1 --key a", "value set k v 2 --key a")

	closed := writerFunc(func([]byte) (int, error) { return 0, syscall.ENOSPC })
	if code := run(t.Context(), s.args("watch "+watch), environment{stdout: closed, stderr: io.Discard}); code != exitFailed {
		t.Fatalf("exit %d on a full disk", code)
	}
	s.changes(watch+" --from content", `"value":"1"}`, `"value":"2"}`)
	if _, cursors := s.feedLines(s.do("watch " + watch + " --until-caught-up")); len(cursors) > 2 {
		t.Errorf("%d cursors for four idle shards", len(cursors))
	}
	s.changes(watch)
	cursor := strings.TrimSpace(string(first))
	s.changes("k v --columns value --cursor "+cursor, `"value":"1"}`, `"value":"2"}`)
	s.check(os.WriteFile(file, []byte("\ufeff"+cursor+"\r\n\r\n"), 0o600))
	s.changes(watch, `"value":"1"}`, `"value":"2"}`)
	var group struct{ Group int }
	s.check(json.Unmarshal([]byte(s.do("keys k v -o jsonl")), &group))
	s.changes(fmt.Sprintf("k v --columns value --from content --key-groups %d", group.Group), `"value":"2"}`)
	s.changes(fmt.Sprintf("k v --from content --key-groups %d", (group.Group+1)%128))

	for line, says := range map[string]string{"--cursor " + cursor[:20]: "damaged", "--cursor=": "empty", "--from 5": "now, oldest or content",
		"--from now --cursor x": "none of the others", "--key-groups 9:3": "below HI", "--key-groups 0:0": "below HI", "--key-groups 0-9": "LO:HI",
		"--key-groups 0:129": "<= 128", "--cursor-file " + file + "/x": "directory", "--cursor-file " + filepath.Dir(file): "regular file"} {
		s.same(s.expect("", "watch k v "+line, exitUsage, says), "")
	}
	s.expect("", "watch k plain", exitRefused, "--feed")
	other := newShell(t, 1)
	other.do("state declare k v --kind value --feed")
	other.expect("", "watch "+watch, exitUsage, "another cluster")
	s.do("state declare k v --kind value --no-feed", "state declare k v --kind value --feed")
	s.expect("", "watch "+watch, exitRefused, "remove "+file+" and give --from content")
	s.expect("", "watch k v -o jsonl --cursor "+cursor, exitRefused, `"code":"cursor_expired"`)
	for content, says := range map[string]string{"": "is empty", cursor + "\n" + cursor: "several lines"} {
		s.check(os.WriteFile(file, []byte(content), 0o600))
		s.expect("", "watch "+watch, exitUsage, says)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func TestWatchEndsCleanly(t *testing.T) {
	t.Parallel()
	s := newShell(t, 1)
	s.do("state declare k v --kind value --feed")
	for _, tc := range []struct {
		flags  string
		signal bool
		code   int
	}{{"", true, exitDone}, {" --limit 9", true, exitInterrupted}, {"", false, exitDone}} {
		file := filepath.Join(t.TempDir(), "cursor")
		cmd := exec.CommandContext(t.Context(), "keelctl", s.args("watch k v --cursor-file "+file+tc.flags)...)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.StdoutPipe()
		s.check(err)
		s.check(cmd.Start())
		_, err = bufio.NewReader(out).ReadString('\n')
		s.check(err)
		if tc.signal {
			s.check(cmd.Process.Signal(os.Interrupt))
		} else {
			s.check(out.Close())
		}
		s.do("value set k v unread --key a")
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != tc.code || tc.code == exitDone && stderr.Len() > 0 {
			t.Errorf("%+v: %v: %s", tc, err, &stderr)
		}
		if !tc.signal {
			s.changes("k v --columns value --cursor-file "+file, `"value":"unread"}`)
		}
	}

	ctx, interrupt := context.WithCancel(t.Context())
	unread := writerFunc(func([]byte) (int, error) {
		interrupt()
		<-t.Context().Done()
		return 0, io.ErrClosedPipe
	})
	if code := run(ctx, s.args("watch k v"), environment{stdout: unread, stderr: io.Discard, patience: 1}); code != exitInterrupted {
		t.Errorf("exit %d with a full pipe", code)
	}
}

func TestDeclareKeepsTheRetentionThatIsNotGiven(t *testing.T) {
	t.Parallel()
	s := newShell(t, 1)
	const declare = "state declare k v --kind value -o jsonl "
	for _, step := range [][2]string{
		{"--feed", `"feed":true,"feedAgeMs":86400000,"feedBytes":1073741824`}, {"--feed-age 7d", `"feedAgeMs":604800000,"feedBytes":1073741824`},
		{"--feed-bytes 2GiB", `"feedAgeMs":604800000,"feedBytes":2147483648`}, {"--feed"}, {"--quiet"},
	} {
		s.expect("", declare+step[0], exitDone, cmp.Or(step[1], `"feedAgeMs":604800000,"feedBytes":2147483648`))
	}
	for flags, says := range map[string]string{"--feed-age 5": "--feed-age", "--feed-age 1ms": "from 1 s", "--feed-bytes 1GB": "--feed-bytes", "--feed-bytes 0": "--feed-bytes",
		"--feed-bytes 99999999999TiB": "--feed-bytes", "--feed-bytes 4096": "1 MiB", "--feed=false": "--no-feed", "--feed-age 1h --no-feed": "no-feed"} {
		s.expect("", declare+flags, exitUsage, says)
	}
	s.expect("", "state list -o jsonl", exitDone, `"feed":true,"feedAgeMs":604800000,"feedBytes":2147483648`)
	s.expect("", "state drop k v", exitUsage, "its change feed is deleted")
	s.expect("", declare+"--no-feed", exitDone, `"feed":false,"feedAgeMs":null`)
}

func TestARepeatedWatchWithALimitGetsThroughTheContent(t *testing.T) {
	t.Parallel()
	s, file := newShell(t, 1), filepath.Join(t.TempDir(), "cursor")
	s.do("state declare k l --kind list --feed", "list add-all k l --key small"+strings.Repeat(" x", 1500))
	for range 7 { // a key group that takes several pages
		s.do("list add-all k l --key large" + strings.Repeat(" "+strings.Repeat("x", 10<<10), 100))
	}
	printed := map[string]int{}
	for range 3 {
		changes, _ := s.feedLines(s.do(
			"watch k l --from content --limit 10 --until-caught-up --columns key --cursor-file " + file))
		for _, line := range changes {
			printed[line]++
		}
	}
	s.same(fmt.Sprint(printed), `map["key":"large"}:700 "key":"small"}:1500]`)
}
