package job

import (
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/keelstate/keelstate/internal/csvio"
)

// maxAirports is how many entries one write to broadcast state can have.
const maxAirports = 10_000

// Airport says where an airport is.
type Airport struct {
	City  string `json:"city"`
	State string `json:"state"`
}

// AirportLookup finds an airport by its code. An unknown code gives the zero Airport.
type AirportLookup func(code string) (Airport, error)

// ReadAirports reads CSV with the columns iata, city and state. Codes are normalized
// like those of flights. A code may be repeated only with the same city and state.
func ReadAirports(r io.Reader) (map[string]Airport, error) {
	in, err := csvio.NewReader(r, []string{"iata", "city", "state"}, maxLineBytes)
	if err != nil {
		return nil, asBadLine(err)
	}
	airports, lines := make(map[string]Airport), make(map[string]int64)
	for {
		row, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, asBadLine(err)
		}
		code, a := airport(row.Field(0)), Airport{City: row.Field(1), State: row.Field(2)}
		switch earlier, repeated := airports[code]; {
		case !utf8.ValidString(a.City) || !utf8.ValidString(a.State):
			err = errors.New("the city or state is not UTF-8; save the file as UTF-8")
		case repeated && earlier != a:
			err = fmt.Errorf("%q has another city or state on line %d; remove one of the two lines", code, lines[code])
		case !repeated && len(airports) == maxAirports:
			err = fmt.Errorf("there are more than %d airports; remove those without flights", maxAirports)
		default:
			err = checkCode("iata", code)
		}
		if err != nil {
			return nil, asBadLine(row.Refuse(err.Error()))
		}
		airports[code], lines[code] = a, row.Line
	}
	if len(airports) == 0 {
		return nil, errors.New("there are no airports; add at least one row below the header")
	}
	return airports, nil
}
