package keel

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
	"github.com/keelstate/keelstate/keygroup"
)

// JoinDecodeError holds a row that the join's codecs cannot read. The row counts as delivered.
type JoinDecodeError struct {
	Row JoinRow[[]byte, []byte]
	Err error
}

func (e *JoinDecodeError) Error() string {
	return fmt.Sprintf("a joined row of key %q does not fit the codecs (%v); give all clients the same ones, and retract the record or clear the key",
		fmt.Sprint(e.Row.Key), e.Err)
}

// Unwrap returns the codec's error.
func (e *JoinDecodeError) Unwrap() error { return e.Err }

// joinCell is one key in one namespace.
type joinCell struct {
	state *Map[[]byte, []byte]
	key   any
}

// emitPage delivers the rows of a page from *next on, and counts them there.
func (j *Join[L, R]) emitPage(c joinCell, encoded []byte, next *int, emit func(JoinRow[L, R]) error) (more bool, err error) {
	var page keelstatepb.JoinPage
	if err := proto.Unmarshal(encoded, &page); err != nil {
		return false, invalid("key", fmt.Sprintf("%q has a map entry that no join has written; clear the key", fmt.Sprint(c.key)))
	}
	for ; *next < len(page.Rows); *next++ {
		row, err := decodeRow(c, page.Rows[*next], j.left, j.right)
		if err != nil {
			raw, _ := decodeRow(c, page.Rows[*next], Bytes, Bytes) // takes any bytes
			*next++
			return false, &JoinDecodeError{raw, err}
		}
		if err := emit(row); err != nil {
			return false, err
		}
	}
	return page.More, nil
}

func decodeRow[L, R any](c joinCell, w *keelstatepb.JoinRow, left Codec[L], right Codec[R]) (row JoinRow[L, R], err error) {
	row = JoinRow[L, R]{Key: c.key, Namespace: namespaceOf(c.state.namespace), Retract: w.Retract}
	if row.Left, err = decodeSide("left", left, w.Left); err == nil {
		row.Right, err = decodeSide("right", right, w.Right)
	}
	return row, err
}

func decodeSide[T any](side string, codec Codec[T], b []byte) (*T, error) {
	if b == nil {
		return nil, nil
	}
	v, err := codec.Decode(b)
	if err != nil {
		return nil, fmt.Errorf("%s record: %w", side, err)
	}
	return &v, nil
}

// Recover delivers and removes the rows that crashed Joiners have left, in all namespaces. It
// scans the whole state. No Joiner may run meanwhile. After an error, call it again.
func (j *Join[L, R]) Recover(ctx context.Context, emit func(JoinRow[L, R]) error) error {
	return j.RecoverGroups(ctx, KeyGroups{}, emit)
}

// RecoverGroups is Recover for the key groups of one worker, while the others run.
func (j *Join[L, R]) RecoverGroups(ctx context.Context, groups KeyGroups, emit func(JoinRow[L, R]) error) error {
	c := j.state.client
	groups, err := c.keyGroups(ctx, groups)
	if err != nil {
		return err
	}
	for item, err := range c.scanGroups(atLeader(ctx), &keelstatepb.ScanRequest{State: j.state.decl.ID}, groups) {
		if userKey := item.GetEntry().GetUserKey(); len(userKey) > 0 && userKey[0] == joinfmt.TagPage {
			err = j.recoverPage(ctx, item, emit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recoverPage reports the rows that cannot be decoded after it has delivered the others.
func (j *Join[L, R]) recoverPage(ctx context.Context, item *keelstatepb.ScanItem, emit func(JoinRow[L, R]) error) error {
	state := *j.state
	state.namespace = item.GetNamespace()
	key, err := keygroup.Decode(state.decl.KeyType, item.GetKey())
	if err != nil {
		return err
	}
	var undecoded []error
	for next := 0; ; {
		before := next
		_, err := j.emitPage(joinCell{&state, key}, item.GetEntry().GetValue(), &next, emit)
		if err == nil {
			_, err = state.Remove(ctx, key, item.GetEntry().GetUserKey())
			return errors.Join(append(undecoded, err)...)
		}
		if next == before || !errors.As(err, new(*JoinDecodeError)) {
			return err
		}
		undecoded = append(undecoded, err)
	}
}
