package bulk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// operatorList is a whole operator list, which has at most 1 MiB.
type operatorList struct {
	Name         string              `json:"name"`
	Distribution keel.Distribution   `json:"distribution"`
	ValueType    keel.Type           `json:"valueType"`
	Subtasks     [][]json.RawMessage `json:"subtasks"`
	// Shared are the elements of a union that count once, though several subtasks hold them.
	Shared []json.RawMessage `json:"shared,omitempty"`
}

// jsonCodec converts between canonical bytes and the form of appendValue.
type jsonCodec struct{ t keel.Type }

func (c jsonCodec) Type() keel.Type { return c.t }

func (c jsonCodec) Encode(text json.RawMessage) ([]byte, error) {
	v, err := fromJSON(c.t, string(text))
	if err != nil {
		return nil, err
	}
	return keygroup.Encode(c.t, v)
}

func (c jsonCodec) Decode(b []byte) (json.RawMessage, error) {
	v, err := keygroup.Decode(c.t, b)
	return appendValue(nil, v), err
}

func (c jsonCodec) decodeAll(elements [][]byte) (_ []json.RawMessage, err error) {
	out := make([]json.RawMessage, len(elements))
	for i := 0; i < len(out) && err == nil; i++ {
		out[i], err = c.Decode(elements[i])
	}
	return out, err
}

// read fills in the elements.
func (o *operatorList) read(ctx context.Context, from Source) error {
	each, union, err := from.Subtasks(ctx, keel.NonKeyedState{Name: o.Name, Distribution: o.Distribution, ValueType: o.ValueType})
	if err != nil {
		return err
	}
	codec := jsonCodec{o.ValueType}
	o.Subtasks = make([][]json.RawMessage, len(each))
	holders := map[string][]int{} // [i] is how many subtasks hold the element more than i times
	for i := range o.Subtasks {
		if o.Subtasks[i], err = codec.decodeAll(each[i]); err != nil {
			return err
		}
		for e, n := range tally(o.Subtasks[i]) {
			holders[e] = append(holders[e], make([]int, max(0, n-len(holders[e])))...)
			for j := range n {
				holders[e][j]++
			}
		}
	}
	if o.Distribution != keel.Union {
		return nil
	}
	all, err := codec.decodeAll(union)
	held, counted := tally(o.Subtasks...), tally(all)
	for _, e := range all {
		// Sharing an element takes all but one of its holders out of the count.
		if k := string(e); len(holders[k]) > 0 && held[k] > counted[k] && held[k]-holders[k][0]+1 >= counted[k] {
			held[k], holders[k] = held[k]-holders[k][0]+1, holders[k][1:]
			o.Shared = append(o.Shared, e)
		}
	}
	return err
}

func tally(lists ...[]json.RawMessage) map[string]int {
	counts := map[string]int{}
	for _, e := range slices.Concat(lists...) {
		counts[string(e)]++
	}
	return counts
}

func sameElements(a, b []json.RawMessage) bool { return slices.EqualFunc(a, b, slices.Equal) }

func (ex *Exporter) operatorList(ctx context.Context, s keel.NonKeyedState) error {
	ctx, cancel := step(ctx, ex.Patience)
	defer cancel()
	o := &operatorList{Name: s.Name, Distribution: s.Distribution, ValueType: s.ValueType}
	if err := o.read(ctx, ex.Source); err != nil {
		return err
	}
	ex.Exported.Add(1)
	return ex.heading(heading{OperatorList: o})
}

// normalize checks the elements, and spells them as read does.
func (o *operatorList) normalize() error {
	codec := jsonCodec{o.ValueType}
	for _, elements := range append(slices.Clone(o.Subtasks), o.Shared) {
		for i, e := range elements {
			b, bad := codec.Encode(e)
			text, err := codec.Decode(b)
			if err = cmp.Or(bad, err); err != nil {
				return fmt.Errorf("element %.40s: %w", e, err)
			}
			elements[i] = text
		}
	}
	return nil
}

// operatorList writes a list that is absent, empty or as an interrupted import left it.
func (im *Importer) operatorList(ctx context.Context, o *operatorList) error {
	return im.patiently(ctx, func(ctx context.Context) error { return im.completeList(ctx, o) })
}

func (im *Importer) completeList(ctx context.Context, o *operatorList) error {
	old := &operatorList{Name: o.Name, ValueType: o.ValueType}
	if err := cmp.Or(o.normalize(), old.read(ctx, live{im.Client})); err != nil && !errors.Is(err, keel.ErrUndeclared) {
		return err
	}
	if slices.EqualFunc(old.Subtasks, o.Subtasks, sameElements) {
		im.Skipped.Add(1)
		return nil
	}
	for i, have := range old.Subtasks {
		if len(have) > 0 && !sameElements(have, o.Shared) && (len(old.Subtasks) != len(o.Subtasks) || !sameElements(have, o.Subtasks[i])) {
			return conflict(o.Name, "the operator list already has other elements; remove the line, or the list with keelctl opstate drop")
		}
	}
	// Elements become shared by a redistribution from one subtask.
	stages := [][][]json.RawMessage{{o.Shared}, o.Subtasks}
	if im.DryRun {
		stages = nil
	} else if len(o.Shared) == 0 || len(tally(old.Subtasks...)) > 0 {
		stages = stages[1:]
	}
	for _, subtasks := range stages {
		list, err := keel.DeclareOperatorList(ctx, im.Client, o.Name, o.Distribution, len(subtasks), jsonCodec{o.ValueType})
		if err != nil {
			return err
		}
		for i, elements := range subtasks {
			if _, err := list.Update(ctx, i, elements...); im.wrote(err) != nil {
				return err
			}
		}
	}
	im.Imported.Add(1)
	return nil
}
