package bulk

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

var errEncoding = errors.New("the text is not UTF-8; give the file's encoding, such as --encoding windows-1252 for Excel's CSV in Western languages")

// object is the members of a JSON object as written. Decoding with encoding/json would
// silently replace bad characters and drop repeated members.
type object []member

type member struct{ name, text string }

// parse replaces o with the members of text.
func (o *object) parse(text string) error {
	switch {
	case !utf8.ValidString(text):
		return errEncoding
	case !strings.HasPrefix(text, "{"):
		return errors.New("not a JSON object; write one object per line (for an array: jq -c '.[]')")
	case !json.Valid([]byte(text)):
		return fmt.Errorf("invalid JSON (%w); write one object per line", json.Unmarshal([]byte(text), new(json.RawMessage)))
	}
	*o = (*o)[:0]
	for rest := text[1:]; ; {
		var m member
		if m.name, rest = cutValue(rest); m.name == "" {
			return nil
		}
		var err error
		if m.name, err = unquote(m.name); err != nil {
			return err
		}
		m.text, rest = cutValue(rest)
		*o = append(*o, m)
	}
}

// cutValue cuts a name or value, and the mark after it, from inside a valid object.
func cutValue(s string) (value, rest string) {
	depth := 0
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == '"':
			for i++; s[i] != '"'; i++ {
				if s[i] == '\\' {
					i++
				}
			}
		case depth == 0 && (c == ':' || c == ',' || c == '}'):
			return strings.TrimSpace(s[:i]), s[i+1:]
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
	}
	return "", ""
}

// get returns the text of a member, or "" if there is none.
func (o object) get(name string) (text string, err error) {
	for _, m := range o {
		if m.name == name {
			if text != "" {
				return "", fmt.Errorf("the field %q appears twice; remove one", name)
			}
			text = m.text
		}
	}
	return text, nil
}

func (o object) has(name string) bool {
	text, err := o.get(name)
	return text != "" || err != nil
}

// escapes matches each escape. Its group matches half of a surrogate pair.
var escapes = regexp.MustCompile(`(?i)\\(?:ud[89ab]..\\ud[c-f]..|(ud[89a-f]..)|.)`)

// unquote decodes a valid JSON string.
func unquote(text string) (string, error) {
	if !strings.Contains(text, `\`) {
		return text[1 : len(text)-1], nil
	}
	var s string
	err := json.Unmarshal([]byte(text), &s)
	if strings.ContainsRune(s, utf8.RuneError) {
		for _, m := range escapes.FindAllStringSubmatch(text, -1) {
			if m[1] != "" {
				return "", fmt.Errorf("%s is half of a surrogate pair; write the whole character", m[0])
			}
		}
	}
	return s, err
}

// disruptive says that a terminal or a line splitter may act on the character.
func disruptive(r rune) bool { return unicode.IsControl(r) || r == '\u2028' || r == '\u2029' }

// appendString appends UTF-8 text as a JSON string.
func appendString(dst []byte, s string) []byte {
	dst = append(dst, '"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			dst = append(dst, '\\', byte(r))
		case r == '\n':
			dst = append(dst, `\n`...)
		case disruptive(r):
			dst = fmt.Appendf(dst, `\u%04x`, r)
		default:
			dst = utf8.AppendRune(dst, r)
		}
	}
	return append(dst, '"')
}
