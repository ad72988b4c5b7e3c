package bulk

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/csvio"
	"github.com/keelstate/keelstate/keygroup"
)

// readTable returns "KEY=VALUE|" for each record, and then the error.
func readTable(text string, t keel.Type, f Dialect) (got string) {
	next, _, err := csvRecords(strings.NewReader(text), keel.Declaration{Kind: keel.KindValue, KeyType: keygroup.Bytes, ValueType: t}, Columns{}, f, func(string) {})
	for err == nil {
		var it keel.RawItem
		if it, _, err = next(); err == nil {
			v, _ := keygroup.Decode(t, it.Value)
			got += fmt.Sprintf("%s=%s|", it.Key, strings.Trim(string(appendValue(nil, v)), `"`))
		}
	}
	if errors.Is(err, io.EOF) {
		return got
	}
	return got + err.Error()
}

type tableCase struct {
	text    string
	dialect Dialect
	// want is all that is read, or that and the start of the error, which also has cause.
	want, cause string
}

func checkTables(t *testing.T, typ keel.Type, cases []tableCase) {
	t.Helper()
	for _, tc := range cases {
		got := readTable(tc.text, typ, tc.dialect)
		if tc.cause == "" && got != tc.want || !strings.HasPrefix(got, tc.want) || !strings.Contains(got, tc.cause) {
			t.Errorf("%.80q: got %.300q, want %.80q and %q", tc.text, got, tc.want, tc.cause)
		}
	}
}

func TestNumbersAreReadByTheirColumnOrStopTheImport(t *testing.T) {
	none, point, comma := Dialect{}, Dialect{Decimal: '.'}, Dialect{Decimal: ','}
	checkTables(t, keygroup.Float64, []tableCase{
		{"key;value\na;1.200\nb;3,5", none, "line 2", "--decimal-comma if it means 1200, or --decimal-point if it means 1.2:"},
		{"key;value\nb;3,5\na;1.200", none, "b=3.5|line 3", "ambiguous"},
		{"key;value;tax\na;1.200;0,19", none, "line 2", "ambiguous"},
		{"key\tvalue\ttax\na\t1.200\t\nb\t7\t0,19", none, "line 2", "ambiguous"},
		{"key\tvalue\ttax\nb\t7\t0,19\na\t1.200\t", none, "b=7|line 3", "ambiguous"},
		{"key,value,tax\na,1.200,\"0,19\"", none, "line 2", "ambiguous"},
		{"key,value\na,1.200\nb,\"3,5\"", none, "line 2", "ambiguous"},
		{"key,value\na,\"1,200\"\nb,3.5", none, "line 2", "ambiguous"},
		{"key;value\na;1.200\nb;3,5\nc;1,200", comma, "a=1200|b=3.5|c=1.2|", ""},
		{"key;value\na;1.200\nb;1,200", point, "a=1.2|b=1200|", ""},
		{"key;value\na;3,5", point, "line 2", "does not fit"},
		{"key;value\na;1.200\nb;2.5", none, "a=1.2|b=2.5|", ""},
		{"key;value\na;1.200\nb;1.234,5\nc;1,250", none, "a=1200|b=1234.5|c=1.25|", ""},
		{"key\tvalue\na\t1.200", none, "a=1.2|", ""},
		{"key,namespace,value\n\"1,5\",,1.234\nb,,'-Inf\nc,,1e+300", none, "1,5=1.234|b=-Inf|c=1e+300|", ""},
		{"key|value\na|1,234,567.5\nb|1'234.5\nc|12,34,567\nd|-1\u00a0234.5", none, "a=1234567.5|b=1234.5|c=1234567|d=-1234.5|", ""},
		{"key|value\na|1,23,4", none, "line 2", "not a float64"},
		{"key|value\na|1.234.5", none, "line 2", "not a float64"},
		{"key|value\na|1.200\n" + strings.Repeat("b|1\n", aheadRows) + "c|3,5", none, "a=1.2|", "start over with --decimal-comma"},
	})
	checkTables(t, keygroup.Int64, []tableCase{
		{"key,value\na,\"1,200\"\nb,\"1,234,567\"", none, "a=1200|b=1234567|", ""},
		{"key,value\na,\"1,200\"", none, "line 2", "--decimal-point if it means 1200"},
		{"key,value\na,\"1,200\"\nb,2.000", point, "a=1200|b=2|", ""},
		{"key;value\na;1.200\nb;12.0", comma, "a=1200|b=12|", ""},
		{"key,value\na,(5)\nb,1 200-\nc,1.200E+03\nd,1.2E+03", none, "a=-5|b=-1200|c=1200|line 5", "rounded"},
		{"key;value\na;(1.200)", none, "line 2", "if it means -1200"},
		{"key;value\na;1,200", comma, "line 2", "not a whole number"},
	})
}

func TestQuotationMarksSwallowNoRows(t *testing.T) {
	const songs = "key\tvalue\na\t\"Heroes\nb\tLow\nc\tsingle 12\"\n"
	none := Dialect{}
	checkTables(t, keygroup.String, []tableCase{
		{songs, none, "line 2", "line 4 are ambiguous"},
		{strings.ReplaceAll(songs, "\t", ","), none, "line 2", "--quotes none, else --quotes csv"},
		{"key,value\na,\"Heroes\n\nb,Low\n\nc,single 12\"", none, "line 2", "ambiguous"},
		{"key;value\na;\"Heroes\nc;single 12\"", none, "line 2", "ambiguous"},
		{songs, Dialect{Quotes: csvio.QuotesNone}, `a=\"Heroes|b=Low|c=single 12\|`, ""},
		{songs, Dialect{Quotes: csvio.QuotesCSV}, `a=Heroes\nb\u0009Low\nc\u0009single 12|`, ""},
		{"key\tvalue\na\t\"Heroes\" (live)", none, "line 2", "--quotes none"},
		{"key,value\na,\"Heroes\nb,Low", none, "line 2", "nothing closes it"},
		{"key,value\na,=\"007\"", none, "line 2", "outside its quotation marks"},
		{"key,value\na,27\" monitor\nb,24\" or 32\" TV", none, `a=27\" monitor|b=24\" or 32\" TV|`, ""},
		{"key,value\n27\" monitor,\"x\ny\"", none, `27" monitor=x\ny|`, ""},
		{"key,value\na,\"1 Main St\nSpringfield, IL 62704\"", none, `a=1 Main St\nSpringfield, IL 62704|`, ""},
		{"key,value\n\"a\nb\",\"c\n\"\"d\"\",e\"", none, "a\nb=c\\n\\\"d\\\",e|", ""},
		{"key,namespace,value\na,,\"x\nb,,y\"", none, `a=x\nb,,y|`, ""},
	})
}

func TestOrdinaryFilesAreRead(t *testing.T) {
	none, names := Dialect{}, []string{"key", "value"}
	checkTables(t, keygroup.String, []tableCase{
		{"value, key\nx y, a\nz, \"b, c\"", none, "a=x y|b, c=z|", ""},
		{"key | value\na   | x", none, "a=x|", ""},
		{"key, value\na, \" x\"", none, "line 2", "spaces around"},
		{"key, value\na, x", Dialect{Text: TextKeep}, "a= x|", ""},
		{"key,value\na, x", none, "line 2", "--text trim"},
		{"key,value\na,caf\xe9 \x80", none, "line 2", "--encoding windows-1252"},
		{"key,value\na,caf\xe9 \x80", Dialect{Encoding: charmap.Windows1252}, "a=café €|", ""},
		{"\ufeffkey,value\na,café", Dialect{Encoding: charmap.Windows1252}, "a=café|", ""},
		{"key,value\na,caf\xe9", Dialect{Encoding: japanese.ShiftJIS}, "line 2", "encoding lacks"},
		{"a,x\nb,y", none, "line 1", "--columns"},
		{"\ufeffa, x\nb, y", Dialect{Names: names}, "a=x|b=y|", ""},
		{"", Dialect{Names: names}, "", ""},
		{"1\ta\tx", Dialect{Names: []string{"", "key", "value"}}, "a=x|", ""},
		{"a;x,y", Dialect{Names: names}, "line 1", "--separator"},
		{"a;x,y", Dialect{Names: names, Separator: ';'}, "a=x,y|", ""},
		{"key,value\na,x", Dialect{Names: names}, "line 1", "repeats the header"},
	})
}

func TestHeaderCellsMayHaveLineBreaks(t *testing.T) {
	none := Dialect{}
	checkTables(t, keygroup.String, []tableCase{
		{"\"unit\nprice\",key,value\n1,a,x", none, "a=x|", ""},
		{"\ufeffkey;value;\"unit\r\n\r\nprice\";\"net\nsum\"\r\na;x;1;2\r\nb;y", none, "a=x|line 6", "2 fields"},
		{"key,\"unit\nprice\",value\ra,1,x\rb,2,y\r", none, "a=x|b=y|", ""},
		{"\"Sales\nreport\",\n\"key\n\",value\na,x", none, "a=x|", ""},
		{"\"Sales\nkey,value\na,27\"", none, `a=27\|`, ""},
		{"key,value,\"size\na,x,1\nb,y,27\"\nc,z,2", none, "line 1", "--quotes none"},
		{"key,\"a\nb\",value\na,1,x\nkey,\"a\nb\",value", none, "a=x|line 4", "repeats the header"},
		{"\"a\nb\";x", Dialect{Names: []string{"key", "value"}}, "a\nb=x|", ""},
	})
	const header = "\"Customer \r\nID\",value"
	state := keel.Declaration{Kind: keel.KindValue, KeyType: keygroup.String, ValueType: keygroup.String}
	_, got, err := csvRecords(strings.NewReader(header), state, Columns{Key: []string{"customer id"}}, none, nil)
	if err != nil || got != strings.ReplaceAll(header, "\r", "") {
		t.Errorf("a space does not stand for a line break: %q, %v", got, err)
	}
}
