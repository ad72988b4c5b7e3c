package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"

	"github.com/keelstate/keelstate/cmd/internal/bulk"
	"github.com/keelstate/keelstate/internal/csvio"
)

// dialectFlags say how an imported file is written, where it is ambiguous.
type dialectFlags struct {
	bulk.Dialect
	encoding, separator string
	point, comma        bool
}

func (o *dialectFlags) register(f *pflag.FlagSet) {
	f.BoolVar(&o.comma, "decimal-comma", false, "CSV numbers are written as 1.234,5")
	f.BoolVar(&o.point, "decimal-point", false, "CSV numbers are written as 1,234.5")
	f.StringVar(&o.Text, "text", "", "CSV text with outer spaces or an export's apostrophe: keep, trim or unescape (default: stop)")
	f.StringVar(&o.encoding, "encoding", "", "encoding of a file without a byte order mark, such as windows-1252 (default utf-8)")
	f.StringSliceVar(&o.Names, "columns", nil, "names of all columns of a CSV file without a header, such as key,value")
	f.StringVar(&o.separator, "separator", "", "CSV separator: one character, or tab (default: detect comma, semicolon, tab or bar)")
	f.StringVar((*string)(&o.Quotes), "quotes", "", "csv if quotation marks enclose cells, none if they are text (default: csv, but stop if in doubt)")
}

func (o *dialectFlags) check() error {
	separator := []rune(strings.NewReplacer("tab", "\t", `\t`, "\t").Replace(o.separator))
	switch {
	case !slices.Contains([]string{"", bulk.TextKeep, bulk.TextTrim, bulk.TextUnescape}, o.Text):
		return fmt.Errorf("--text: %q is none of keep, trim, unescape", o.Text)
	case !slices.Contains([]csvio.Quotes{csvio.QuotesDetect, csvio.QuotesCSV, csvio.QuotesNone}, o.Quotes):
		return fmt.Errorf("--quotes: %q is neither csv nor none", o.Quotes)
	case len(separator) > 1 || strings.ContainsAny(o.separator, "\" \r\n"):
		return fmt.Errorf("--separator: give tab or one character other than a quotation mark or space, not %q", o.separator)
	case o.point && o.comma:
		return errors.New("give either --decimal-point or --decimal-comma")
	case o.point:
		o.Decimal = '.'
	case o.comma:
		o.Decimal = ','
	}
	if len(separator) == 1 {
		o.Separator = separator[0]
	}
	if o.encoding == "" {
		return nil
	}
	enc, err := htmlindex.Get(o.encoding)
	if err != nil {
		return fmt.Errorf("--encoding: %q is unknown; use a name such as windows-1252, iso-8859-2, shift_jis or utf-16le", o.encoding)
	}
	if enc != unicode.UTF8 { // whose decoder would replace invalid bytes
		o.Encoding = enc
	}
	return nil
}
