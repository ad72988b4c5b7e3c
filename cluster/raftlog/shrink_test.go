package raftlog

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/vfs"
)

func TestShrinkFreesDeletedEntriesOfTheNewestSegmentToo(t *testing.T) {
	for _, segmentBytes := range []int64{3 << 20, 64 << 20} {
		synctest.Test(t, func(t *testing.T) {
			disk, o := vfs.NewMem(), Options{SegmentBytes: segmentBytes, GarbageBytes: 1 << 30}
			l := mustOpen(t, disk, o)
			must(t, l.CreateGroup(1, 1))
			must(t, l.CreateGroup(2, 1))
			quiet, busy := l.Group(1), l.Group(2)
			for i := uint64(1); i <= 100; i++ {
				must(t, quiet.StoreLogs(entries(i, i, 1)))
				must(t, busy.StoreLog(entry(i, 1, raft.LogCommand, strings.Repeat("x", 80<<10))))
			}
			must(t, busy.DeleteRange(1, 99))
			for _, room := range []int64{0, 1 << 20} {
				l.Shrink(room)
				synctest.Wait()
				if got := l.Space().FileBytes; got < 2<<20 != (room > 0) {
					t.Fatalf("with %d bytes of room, %d are left", room, got)
				}
			}
			must(t, l.Close())
			l = mustOpen(t, disk, o)
			var e raft.Log
			for i := uint64(1); i <= 100; i++ {
				must(t, l.Group(1).GetLog(i, &e))
			}
			must(t, l.Group(2).GetLog(100, &e))
			must(t, l.Close())
		})
	}
}
