package bulk

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/keelstate/keelstate/internal/csvio"
	"github.com/keelstate/keelstate/keygroup"
)

// maxExact is the largest integer that every JSON reader keeps.
const maxExact = 1<<53 - 1

// appendValue appends a value of keygroup.Decode as JSON. A JSON document becomes a string.
func appendValue(dst []byte, v any) []byte {
	switch v := v.(type) {
	case string:
		return appendString(dst, v)
	case json.RawMessage:
		return appendValue(dst, []byte(v))
	case []byte:
		if utf8.Valid(v) {
			return appendString(dst, string(v))
		}
		return appendBase64(dst, v)
	case int64:
		if v < -maxExact || v > maxExact {
			return fmt.Appendf(dst, `"%d"`, v)
		}
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) || v == 0 && math.Signbit(v) {
			return fmt.Appendf(dst, `"%v"`, v)
		}
		return append(dst, floatText(v)...)
	case []any:
		dst = append(dst, '[')
		for i, field := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendValue(dst, field)
		}
		return append(dst, ']')
	}
	return fmt.Append(dst, v)
}

func appendBase64(dst, b []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, `{"base64":"`...), b), `"}`...)
}

func floatText(v float64) string {
	if size := math.Abs(v); size >= 1e-6 && size <= maxExact {
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return strconv.FormatFloat(v, 'g', -1, 64)
}

// fromJSON is the inverse of appendValue, for valid JSON.
func fromJSON(t keygroup.Type, text string) (_ any, err error) {
	switch {
	case text == "":
		return nil, errors.New("it is missing")
	case text == "null":
		return nil, errors.New("only the value of a map entry can be null")
	case t == keygroup.JSON:
		v, err := fromJSON(keygroup.Bytes, text)
		b, _ := v.([]byte)
		return json.RawMessage(b), err
	case text[0] == '{' && t == keygroup.Bytes:
		var o object
		if o.parse(text) != nil || len(o) != 1 || o[0].name != "base64" || o[0].text[0] != '"' {
			return nil, errors.New(`write bytes as a string or as {"base64":"..."}`)
		}
		var b []byte
		err := json.Unmarshal([]byte(o[0].text), &b)
		return b, err
	case text[0] == '[' && t.IsTuple():
		var fields []json.RawMessage
		if json.Unmarshal([]byte(text), &fields) != nil || len(fields) != t.NumFields() {
			return nil, fmt.Errorf("a %s needs %d elements", t, t.NumFields())
		}
		return tuple(t, func(i int) (any, error) { return fromJSON(t.Field(i), string(fields[i])) })
	case text[0] == '{' || text[0] == '[':
		return nil, fmt.Errorf("an object or array is not of type %s; use a state with the value type json", t)
	case text[0] == '"':
		if text, err = unquote(text); err != nil {
			return nil, err
		}
	}
	if t == keygroup.Bytes {
		return []byte(text), nil
	}
	return fromText(t, text)
}

func tuple(t keygroup.Type, field func(i int) (any, error)) (_ any, err error) {
	fields := make([]any, t.NumFields())
	for i := range fields {
		if fields[i], err = field(i); err != nil {
			return nil, err
		}
	}
	return fields, nil
}

// fromText is keygroup.ParseText with the spellings of spreadsheets. It refuses numbers
// that have lost digits or would lose them.
func fromText(t keygroup.Type, text string) (any, error) {
	switch t {
	case keygroup.Bool:
		text = strings.ToLower(text)
	case keygroup.Float64:
		return parseFloat(text)
	case keygroup.Int32, keygroup.Int64:
		n, err := csvio.Int(text)
		switch {
		case err != nil:
			return nil, fmt.Errorf("%.40q %w, within the range of %s", text, err, t)
		case hidesDigits(text):
			return nil, fmt.Errorf("%.40q may have been rounded; write all its digits", text)
		case t == keygroup.Int64:
			return n, nil
		}
		text = strconv.FormatInt(n, 10)
	}
	return keygroup.ParseText(t, text)
}

// hidesDigits says that an exponent stands for digits that are not written, as in 1.2E+11.
func hidesDigits(text string) bool {
	mantissa, exponent, found := strings.Cut(strings.ToLower(csvio.ReadNumber(text).Text), "e")
	_, decimals, _ := strings.Cut(mantissa, ".")
	n, err := strconv.Atoi(exponent)
	return found && (err != nil || n > len(decimals))
}

func parseFloat(text string) (any, error) {
	v, err := strconv.ParseFloat(strings.Replace(text, "\u2212", "-", 1), 64)
	if err != nil {
		return nil, fmt.Errorf("%.40q is not a float64; write it like -1234.5, with a decimal point and no other marks", text)
	}
	digits, _, exponent := strings.Cut(strings.ToLower(strings.TrimLeft(text, "+-\u22120")), "e")
	whole := !exponent && strings.Trim(digits, "0123456789") == ""
	if v == 0 && strings.ContainsAny(digits, "123456789") || whole && math.Abs(v) > maxExact && digits != strconv.FormatFloat(math.Abs(v), 'f', 0, 64) {
		return nil, fmt.Errorf("a float64 would change %.40q to %v; write that, or use another type", text, v)
	}
	return v, nil
}
