package job

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/keelstate/keelstate/internal/csvio"
)

// Flight is one row of the input.
type Flight struct {
	// Date is the scheduled departure, local time, in the form of DateLayout.
	Date string `json:"date"`
	// DelayMinutes is negative for a flight that was early.
	DelayMinutes  int64  `json:"delay"`
	DistanceMiles int64  `json:"distance"`
	Origin        string `json:"origin"`
	Destination   string `json:"destination"`
}

// DateLayout is the form of Flight.Date for package time.
const DateLayout = "2006/01/02 15:04"

// LateMinutes is the delay above which a flight is listed as late.
const LateMinutes = 180

// maxCodeBytes bounds the name of an airport.
const maxCodeBytes = 64

// Day is the date without the time.
func (f Flight) Day() string {
	day, _, _ := strings.Cut(f.Date, " ")
	return day
}

// fields are the columns that the input must have, in any order and among
// others.
var fields = []string{"date", "delay", "distance", "origin", "destination"}

// parseFlight reads the values of fields, in that order. The error names the
// column.
func parseFlight(v [columns]string) (Flight, error) {
	f := Flight{Origin: airport(v[3]), Destination: airport(v[4])}
	departure, err := csvio.Time(v[0])
	if err != nil {
		return f, fmt.Errorf("date %q %w", v[0], err)
	}
	f.Date = departure.Format(DateLayout)
	if f.DelayMinutes, err = parseNumber("delay", v[1], -1<<31); err != nil {
		return f, err
	}
	if f.DistanceMiles, err = parseNumber("distance", v[2], 0); err != nil {
		return f, err
	}
	if err := checkCode("origin", f.Origin); err != nil {
		return f, err
	}
	return f, checkCode("destination", f.Destination)
}

func parseNumber(name, text string, least int64) (int64, error) {
	n, err := csvio.Int(text)
	if err != nil {
		return 0, fmt.Errorf("%s %q %w", name, text, err)
	}
	if n < least || n > 1<<31-1 {
		return 0, fmt.Errorf("%s %q is not a whole number from %d to %d", name, text, least, 1<<31-1)
	}
	return n, nil
}

// airport gives the spellings of one airport one name. A three-letter code is written
// in ASCII capitals without a period; other names only get composed accents.
func airport(text string) string {
	code := strings.ToUpper(strings.TrimSuffix(norm.NFKC.String(text), "."))
	if len(code) == 3 && strings.Trim(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == "" {
		return code
	}
	return norm.NFC.String(text)
}

func checkCode(name, text string) error {
	switch {
	case text == "":
		return fmt.Errorf("%s is empty", name)
	case len(text) > maxCodeBytes:
		return fmt.Errorf("%s has %d bytes, at most %d", name, len(text), maxCodeBytes)
	case !utf8.ValidString(text):
		return fmt.Errorf("%s %q is not UTF-8; save the file as UTF-8", name, text)
	case strings.ContainsAny(text, `,"`) || strings.ContainsFunc(text, unicode.IsControl):
		return fmt.Errorf("%s %q is no name of an airport: it has a comma, a quote or a control character", name, text)
	}
	return nil
}
