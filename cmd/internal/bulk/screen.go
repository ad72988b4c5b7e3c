package bulk

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/csvio"
)

// shownBadRows is how many skipped rows get a note with their cause.
const shownBadRows = 10

// skippable says that err concerns one row, and that the next row is known.
func skippable(err error) (*csvio.LineError, bool) {
	bad, ok := errors.AsType[*csvio.LineError](err)
	return bad, ok && bad.Source != ""
}

// preamble is what precedes the bad rows. Decoded ones are UTF-8, and the byte order mark
// keeps an import with the same flags from decoding them again.
func (f Dialect) preamble(header string) string {
	if header != "" {
		header += "\n"
	}
	if f.Encoding != nil {
		return "\ufeff" + strings.TrimPrefix(header, "\ufeff")
	}
	return header
}

// screened sets the bad rows of a user's own file aside, below a preamble, and notes a
// namespace that the user did not ask for.
func (im *Importer) screened(next records, c Columns, preamble string) records {
	noted := c.Namespace != ""
	return func() (keel.RawItem, int64, error) {
		for {
			it, line, err := next()
			if bad, ok := skippable(err); ok && im.BadRows != nil {
				if err := im.reject(bad, preamble); err != nil {
					return it, line, err
				}
				continue
			}
			if _, set := it.Namespace.Bytes(); set && err == nil && !noted {
				noted = true
				im.Note(`the column or field "namespace" is used as the namespace; confirm that with --namespace-column namespace, or ignore it with --no-namespace`)
			}
			return it, line, err
		}
	}
}

// doubting makes the columns warn of the first time that looks like seconds.
func (im *Importer) doubting(c Columns) Columns {
	var once sync.Once
	c.doubtUnit = func(doubt string) {
		once.Do(func() {
			im.Note("the time " + doubt + "; if the file has seconds, give --time-unit s (after a real run, delete " +
				"its timers or drop the state, and give a new --id); else confirm it with --time-unit ms")
		})
	}
	return c
}

func (im *Importer) reject(bad *csvio.LineError, preamble string) error {
	text, n := bad.Source+"\n", im.Rejected.Add(1)
	if n == 1 {
		text = preamble + text
	}
	if _, err := io.WriteString(im.BadRows, text); err != nil {
		return fmt.Errorf("keeping the bad row of line %d: %w", bad.Line, err)
	}
	if n <= shownBadRows {
		im.Note("not imported: " + bad.Error())
	}
	return nil
}
