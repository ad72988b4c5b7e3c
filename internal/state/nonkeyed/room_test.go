package nonkeyed

import (
	"errors"
	"fmt"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

const chunk = MaxValueBytes / 2

// fill adds chunks to a map until it is refused, and returns how many fitted.
func (w *world) fill(name string, want error) (chunks int) {
	w.t.Helper()
	for ; ; chunks++ {
		write := put(fmt.Sprint(w.view().Revision()), make([]byte, chunk-1024))
		write.State = Declaration{name, Broadcast, keygroup.Bytes, keygroup.Bytes}
		if err := w.write(write); err != nil {
			if !errors.Is(err, want) {
				w.t.Fatalf("%s: %v, want %v", name, err, want)
			}
			return chunks
		}
	}
}

func TestNoKeyspaceTakesTheRoomOfAnother(t *testing.T) {
	w := initializing(t, meta.Version4).initialized()
	w.apply(meta.SetQuotaTxn(w.view(), meta.Quota{Keyspace: "early", NonKeyedBytes: 10 * chunk}))
	w.apply(meta.SetQuotaTxn(w.view(), meta.Quota{Keyspace: "late", NonKeyedBytes: 12 * chunk}))
	expect := func(name string, refusal error, want int) {
		t.Helper()
		if got := w.fill(name, refusal); got != want {
			t.Fatalf("%s took %d chunks, want %d", name, got, want)
		}
	}
	expect("early.rules", base.ErrQuota, 10)
	expect("early", base.ErrQuota, 0)
	expect("greedy.rules", base.ErrTooLarge, MaxTotalBytes/chunk) // what released versions allow
	expect("greedy.more", base.ErrTooLarge, 0)
	expect("early.sub.rules", base.ErrTooLarge, OwnBytes/chunk) // of keyspace early.sub
	for i := range MaxTotalBytes/OwnBytes - 1 {
		expect(fmt.Sprint("modest", i), base.ErrTooLarge, OwnBytes/chunk)
	}
	expect("one too many", base.ErrTooLarge, 0)
	expect("late.rules", base.ErrQuota, 12)

	maps, lists := Sections(w.view())
	if _, err := ParseSections(maps, lists); err != nil {
		t.Errorf("a checkpoint of all that: %v", err)
	}
	w.apply(meta.SetQuotaTxn(w.view(), meta.Quota{Keyspace: "late", NonKeyedBytes: 1}))
	w.check(w.write(Write{State: Declaration{"late.rules", Broadcast, keygroup.Bytes, keygroup.Bytes}, Op: OpReplace})) // over its limit, it can still remove
}

func TestRoomIsOnlySharedBeforeVersion4(t *testing.T) {
	w := initializing(t, meta.VersionRescale).initialized()
	w.fill("greedy", base.ErrTooLarge)
	if n := w.fill("modest", base.ErrTooLarge); n != 0 {
		t.Errorf("%d chunks beyond what a released build restores", n)
	}
}
