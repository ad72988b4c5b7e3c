package csvio

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

// render reads the columns a and b: "LINE:A/B" for a row, "LINE!" for a refused one.
func render(in io.Reader) string {
	var out []string
	r, err := NewReader(in, []string{"a", "b"}, 64)
	for err == nil {
		var row Record
		var bad *LineError
		if row, err = r.Next(); err == nil {
			out = append(out, fmt.Sprintf("%d:%s/%s", row.Line, row.Field(0), row.Field(1)))
		} else if errors.As(err, &bad) {
			out, err = append(out, fmt.Sprintf("%d!", bad.Line)), nil
		}
	}
	if !errors.Is(err, io.EOF) {
		return err.Error()
	}
	return strings.Join(out, " ")
}

var forms = []struct{ text, want string }{
	{"a;b\r\n1,5;2\n", "2:1,5/2"},
	{"a\tc\tb\n\"1\"\t\t2", "2:1/2"},
	{"\ufeff\"B\" | A \n \"2 | x\" |\u00a01", "2:1/2 | x"},
	{"a,b\r1,2\r\n3,4\n5,6\r", "2:1/2 3:3/4 4:5/6"},
	{"a,b\r\r\n1,2\r\r\n", "2:1/2"},
	{"sep=;\nA \"title, b\n;\na;b\n \n;;;\n1;2", "7:1/2"},
	{"\xff\xfea\x00,\x00b\x00\n\x00\xe4\x00,\x002\x00", "2:ä/2"},
	{"a,b,\n1,2\n1,2,,\n1", "2:1/2 3:1/2 4!"},
	{"a,b,note\n1,000,2,\n", "2!"},
	{"a,b\n\"x\n\ny\",2\n3,4", "2:x\n\ny/2 5:3/4"},
	{"a,b\n\"x,2\n3,4\n\"y,6\n7,8", "2! 3:3/4 4! 5:7/8"},
	{"a,b\n" + strings.Repeat("x", 200) + "\n1,2", "2! 3:1/2"},
	{"A,a,b\n0,1,2", "2:1/2"},
	{"a,b,a", `line 1: the header has the column "a" twice, as columns 1 and 3; rename one: "a,b,a"`},
	{"title\na;c\n1;2", `line 2: the header lacks the column "b" (needed: a, b): "a;c"`},
}

func TestForms(t *testing.T) {
	for _, f := range forms {
		if got := render(strings.NewReader(f.text)); got != f.want {
			t.Errorf("%q: got %q, want %q", f.text, got, f.want)
		}
	}
}

// The result does not depend on how the input arrives.
func FuzzReader(f *testing.F) {
	for _, form := range forms {
		f.Add(form.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if whole, slow := render(strings.NewReader(text)), render(iotest.OneByteReader(strings.NewReader(text))); whole != slow {
			t.Errorf("%q at once, %q byte by byte", whole, slow)
		}
	})
}

func TestInt(t *testing.T) {
	for text, want := range map[string]int64{"010.0": 10, "-5,00": -5, "1.75E+03": 1750, "1750.000": 1750, "1\u00a0750": 1750, "\u22125": -5, "６６": 66} {
		if got, err := Int(text); got != want || err != nil {
			t.Errorf("%q: %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "1.000", "1,750", "1.5", "1 2", "NaN", "0x10", "4/2", "1e30", "2²"} {
		if got, err := Int(text); err == nil {
			t.Errorf("%q was read as %d", text, got)
		}
	}
}

func TestTime(t *testing.T) {
	for _, text := range []string{"2001/2/3 16:05", "2001-02-03 16:05:00", "2001-02-03T16:05:00.000Z", "2001-02-03T16:05-08:00", "03.02.2001 16:05", "2001-02-03 4:05 pm"} {
		if got, err := Time(text); err != nil || got.Format(time.DateTime) != "2001-02-03 16:05:00" {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	if _, err := Time("02/03/2001 16:05"); err == nil || !strings.Contains(err.Error(), "ambiguous") {
		t.Errorf("year last: %v", err)
	}
}

func TestTextCell(t *testing.T) {
	for text, want := range map[string]string{"PHX": "PHX", "a-b": "a-b", "=1+1": "'=1+1", "+1": "'+1", "-1": "'-1", " @x": "' @x", "'=1": "''=1", "a;=1": `"a;=1"`, "\t=1": `"""\t=1"""`} {
		if got := TextCell(text); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
