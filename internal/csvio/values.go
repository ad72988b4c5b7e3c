package csvio

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/width"
)

var (
	decimal  = regexp.MustCompile(`^[+-]?\d{1,30}(\.\d{0,30})?([eE][+-]?\d{1,2})?$`)
	yearLast = regexp.MustCompile(`^\d\d?[/-]\d\d?[/-]\d`)
)

// Int reads a whole number, also in forms such as 12.0, 12,0, 1.2e1 and 1,200,000. The
// error is a predicate for a sentence about the value.
func Int(text string) (int64, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, nil
	}
	number := ReadNumber(text)
	if number.Unsure != 0 {
		return 0, errors.New("is ambiguous: the mark may separate thousands or decimals; write only digits")
	}
	text = number.Text
	if decimal.MatchString(text) {
		if n, ok := new(big.Rat).SetString(text); ok && n.IsInt() && n.Num().IsInt64() {
			return n.Num().Int64(), nil
		}
	}
	return 0, errors.New("is not a whole number such as 1750 or -5")
}

var timeLayouts = func() (layouts []string) {
	for _, clock := range []string{"15:04", "15:04:05", "15:04:05Z07:00", "15:04Z07:00", "15:04:05Z0700", "15:04:05Z07", "3:04 PM", "3:04:05 PM"} {
		for _, day := range []string{"2006/1/2 ", "2006-1-2 ", "2006-1-2T", "2.1.2006 "} {
			layouts = append(layouts, day+clock)
		}
	}
	return layouts
}()

// Time reads a date with a time of day: year first, as in ISO 8601 or with slashes,
// or day first with dots. It keeps the offset that is written. The error is as of Int.
func Time(text string) (time.Time, error) {
	text = strings.ToUpper(text)
	for _, layout := range timeLayouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	if yearLast.MatchString(text) {
		return time.Time{}, errors.New("has an ambiguous order of day and month; write the year first, as in 2001-01-31 15:04")
	}
	return time.Time{}, errors.New("is not a date and time such as 2001-01-31 15:04 or 2001/01/31 15:04")
}

// TextCell returns text as one CSV field that is safe to open. Text that a
// spreadsheet would run as a formula gets an apostrophe in front, and so does text
// that begins with one. Control characters become Go escapes. It is not for numbers.
func TextCell(text string) string {
	if strings.ContainsFunc(text, unicode.IsControl) {
		text = strconv.Quote(text)
	}
	if needsApostrophe(text) {
		text = "'" + text
	}
	return Quote(text)
}

func needsApostrophe(text string) bool {
	return strings.IndexAny(width.Fold.String(trim(text)), "=+-@'") == 0
}

// Escape protects text as TextCell does, but so that Unescape restores it. Text that is
// empty or has control characters or outer spaces becomes an apostrophe and a Go string.
func Escape(text string) string {
	switch {
	case text == "" || text != trim(text) || !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl):
		return "'" + strconv.Quote(text)
	case needsApostrophe(text):
		return "'" + text
	}
	return text
}

// Unescape is the inverse of Escape. It leaves a cell that Escape cannot have made.
func Unescape(cell string) string {
	text, marked := strings.CutPrefix(cell, "'")
	if !marked {
		return cell
	}
	if unquoted, err := strconv.Unquote(text); err == nil && text[0] == '"' {
		text = unquoted
	}
	if Escape(text) != cell {
		return cell
	}
	return text
}

// Quote returns text as one CSV field. Unlike encoding/csv, it quotes for every
// separator that a spreadsheet may split at.
func Quote(text string) string {
	if strings.ContainsAny(text, separators+"\"\r\n") {
		return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
	}
	return text
}
