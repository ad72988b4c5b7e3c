package offline

import (
	"errors"
	"strings"

	"github.com/keelstate/keelstate/internal/base"
)

// atRest is damage to files that no node serves. It leaves out the text of
// base.ErrDamaged, which promises that the replica is being rebuilt.
type atRest struct{ error }

func (e atRest) Unwrap() error { return e.error }

func (e atRest) Error() string {
	text := base.ErrDamaged.Error()
	return strings.NewReplacer(": "+text, "", text, "the replica is damaged").Replace(e.error.Error())
}

func withoutRebuilding(err error) error {
	if errors.Is(err, base.ErrDamaged) {
		return atRest{err}
	}
	return err
}
