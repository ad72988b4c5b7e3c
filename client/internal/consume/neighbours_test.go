package consume_test

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

func TestSecondJobTakesNeitherTheTopicNorTheTimersOfTheFirstByMistake(t *testing.T) {
	k := newKit(t, 1, cluster.Options{})
	k.windows()
	k.produce(0, event{"a", 1}, event{})
	k.wantStop(errNoKey, "offset 1")
	first := k.options
	k.options.Job = must(keel.DeclareJob(t.Context(), k.space, "my job"))
	k.wantStop(keel.ErrConflict, `the job "job" has applied the topic t`)
	k.options.Start, k.options.OtherGroups = map[int32]int64{0: 0}, []string{"a third"}
	k.wantStop(keel.ErrConflict, "name that one in OtherGroups")
	k.options.OtherGroups = []string{"job"}
	k.wantStop(keel.ErrConflict, `the job "job" fires the timers "ends"`)
	k.options.Timers = nil
	k.counting()
	k.wantStop(errNoKey, "job reset k 'my job' t-0")
	k.options = first
	k.wantStop(errNoKey, "offset 1")
}

func TestPartitionThatAnotherProgramHasTakenIsReported(t *testing.T) {
	k := newKit(t, 2, cluster.Options{})
	var reported atomic.Bool
	k.options.Logger = slog.New(slog.NewTextHandler(logged(func(line string) {
		reported.CompareAndSwap(false, strings.Contains(line, "partition 1; unless"))
	}), nil))
	k.run(0)
	k.await("the warning", true, func() any { return reported.Load() })
}
