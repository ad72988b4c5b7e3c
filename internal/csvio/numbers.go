package csvio

import (
	"regexp"
	"strings"

	"golang.org/x/text/width"
)

// Number is a number as people write it: with a decimal point or comma, and with points,
// commas, spaces or apostrophes between groups of digits, and negative also as (5) or 5-.
type Number struct {
	// Text has no group marks and a decimal point. Text that is no such number is left as it is.
	Text string
	// Decimal and Group are the point or comma that was used in that role, or 0.
	Decimal, Group byte
	// Unsure is the mark of a number such as 1.200 or 1,200, which can have either role.
	// Text has it as the decimal point.
	Unsure byte
}

var (
	numberSigns = strings.NewReplacer("\u2212", "-", "\u00a0", " ", "\u202f", " ", "\u2009", " ", "\u2019", "'")
	accounting  = regexp.MustCompile(`^(?:\((\d[\d.,' ]*)\)|(\d[\d.,' ]*)-)$`)
	oneGroup    = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}([.,])\d{3}$`)
	fraction    = regexp.MustCompile(`^[+-]?\d*([.,])\d*(?:[eE][+-]?\d+)?$`)
	// Groups have three digits, or in India two before the last.
	groups = regexp.MustCompile(`^([+-]?(?:[1-9]\d{0,2}(?:(?:,\d{3})+|(?:\.\d{3})+|(?:'\d{3})+)|\d{1,3}(?: \d{3})+|[1-9]\d?(?:,\d\d)+,\d{3}))([.,]\d+)?$`)
	marks  = strings.NewReplacer(",", "", ".", "", "'", "", " ", "")
)

// ReadNumber finds the marks of a number.
func ReadNumber(text string) Number {
	if strings.Trim(text, "0123456789") == "" {
		return Number{Text: text}
	}
	plain := numberSigns.Replace(width.Fold.String(text))
	plain = accounting.ReplaceAllString(plain, "-$1$2")
	if m := oneGroup.FindStringSubmatch(plain); m != nil {
		return Number{Text: strings.Replace(plain, ",", ".", 1), Unsure: m[1][0]}
	}
	if m := fraction.FindStringSubmatch(plain); m != nil && strings.ContainsAny(plain, "0123456789") {
		return Number{Text: strings.Replace(plain, ",", ".", 1), Decimal: m[1][0]}
	}
	m := groups.FindStringSubmatch(plain)
	if m == nil {
		if strings.Trim(plain, "+-0123456789eE") == "" {
			text = plain
		}
		return Number{Text: text}
	}
	n := Number{Text: marks.Replace(m[1])}
	if at := strings.IndexAny(m[1], ".,"); at >= 0 {
		n.Group = m[1][at]
	}
	if m[2] != "" {
		n.Text, n.Decimal = n.Text+"."+m[2][1:], m[2][0]
	}
	if n.Decimal != 0 && n.Decimal == n.Group {
		return Number{Text: text}
	}
	return n
}

// Thousands is the text of an unsure number whose mark separates thousands.
func (n Number) Thousands() string { return marks.Replace(n.Text) }
