package main

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/api/apierr"
	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/scripted"
	"github.com/keelstate/keelstate/internal/base"
)

func requestScenarios() []scenario {
	return slices.Concat(bothWays("Q1 Q2 B1", "keys are encoded and sent to their shards", keysAreEncoded), []scenario{
		{"Q1", "an answer of 15 MiB is accepted", "", func(t *trial) {
			t.open()
			value := bytes.Repeat([]byte("x"), 3<<20)
			t.answerWith(&pb.Answer{Found: true, Elements: slices.Repeat([][]byte{value}, 5)})
			t.wantList(low, slices.Repeat([]string{string(value)}, 5)...)
		}},
		{"Q3", "the error of one answer is reported", "", func(t *trial) {
			t.open()
			t.answerWith(&pb.Answer{Error: apierr.ToDetail(base.ErrUndeclared)})
			t.want(t.ask("get", low), "error undeclared_state not_applied")
		}},
		{"Q4", "a list of several pages is read whole", "", func(t *trial) {
			t.open()
			t.wantList(low)
			var values []string
			for i := range 2*scripted.PageElements + 1 {
				values = append(values, fmt.Sprint(i))
				t.ok("add", low, i)
			}
			t.wantList(low, values...)
		}},
		{"Q6", "a watermark reaches every shard", "watermarks", func(t *trial) {
			t.With(t.splitLocked)
			t.open()
			t.ok("watermark 1000")
			shards := map[uint64]bool{}
			for _, a := range t.attempts("") {
				t.check(len(a.Mutations) == 1 && a.Mutations[0].GetEventTimeMs() == 1000, "that is not the watermark")
				t.check(!a.Route || a.Session == 0, "a routed watermark has a session")
				shards[a.Shard] = true
			}
			t.check(shards[0] || len(shards) == 2, "a shard was left out")
		}},
	})
}

// answerWith gives every query the same answer. One with a limit gets a short first element and a cursor.
func (t *trial) answerWith(a *pb.Answer) {
	t.With(func() {
		t.Read = func(q *pb.ReadRequest) (answers []*pb.Answer, _ error) {
			for _, query := range q.GetQueries() {
				if query.GetLimit() == 1 {
					answers = append(answers, &pb.Answer{Elements: [][]byte{{'x'}}, Next: []byte{1}, Error: a.Error})
				} else {
					answers = append(answers, a)
				}
			}
			return answers, nil
		}
	})
}

// keysAreEncoded gives each key group a shard, which refuses the keys of all others.
func keysAreEncoded(t *trial) {
	t.With(func() {
		for g := uint32(1); g < scripted.KeyGroups; g++ {
			t.Cuts = append(t.Cuts, g)
		}
	})
	t.open()
	for i, sample := range []string{"string ada 616461", "string é😀 c3a9f09f9880", "int32 -1 7fffffff",
		"int32 42 8000002a", "int64 -9223372036854775808 0000000000000000", "int64 4294967297 8000000100000001"} {
		words := strings.Fields(sample)
		t.ok("declare", words[0])
		t.want(t.add(words[1], fmt.Sprint(i)), "ok")
		got := hex.EncodeToString(t.arrival(fmt.Sprint(i)).Mutations[0].Key)
		t.check(got == words[2], "the %s %s is encoded as %s, want %s", words[0], words[1], got, words[2])
	}
}
