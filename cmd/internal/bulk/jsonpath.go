package bulk

import (
	"encoding/json"
	"strconv"
	"strings"
)

// find is get for a path such as data.items.0.id. A member that has the dots in its own name comes first.
func (o object) find(path string) (string, error) {
	text, err := o.get(path)
	for dot := len(path) - 1; dot > 0 && text == "" && err == nil; dot-- {
		if path[dot] == '.' {
			if text, err = o.get(path[:dot]); err == nil {
				text, err = findBelow(text, path[dot+1:])
			}
		}
	}
	return text, err
}

// findBelow looks into an object or array. Other values have no members.
func findBelow(text, path string) (_ string, err error) {
	var inner object
	if strings.HasPrefix(text, "{") {
		err = inner.parse(text)
	} else if strings.HasPrefix(text, "[") {
		var elements []json.RawMessage
		err = json.Unmarshal([]byte(text), &elements)
		for i, element := range elements {
			inner = append(inner, member{strconv.Itoa(i), string(element)})
		}
	}
	if err != nil || len(inner) == 0 {
		return "", err
	}
	return inner.find(path)
}
