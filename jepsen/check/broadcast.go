package check

import (
	"cmp"
	"slices"

	"github.com/keelstate/keelstate/jepsen/history"
)

// Broadcast checks that everybody sees a prefix of one order of writes. Each put has
// one revision, a scan shows exactly the writes up to its revision, a client's reads
// never go back, and a watch delivers every write in order. The operations are
// described in docs/formats/jepsen-history.md.
type Broadcast struct{}

// Name is "broadcast".
func (Broadcast) Name() string { return "broadcast" }

// Check judges each map by itself.
func (Broadcast) Check(ops []*history.Op, o Options) Result {
	return check("broadcast", ops, o, func(j *judge) {
		j.knowsLevels = true
		names, by := byKey(ops)
		for _, name := range names {
			b := &broadcastOrder{j: j, puts: map[int64]*history.Op{}, revisionOf: map[int64]int64{}, putAt: map[int64]*history.Op{}, ofKey: map[int64][]int64{}}
			if b.index(by[name]) {
				b.learnOrder()
				b.checkAnswers()
			}
		}
	})
}

// broadcastOrder is the order of one map's writes, as far as any answer shows it.
type broadcastOrder struct {
	j          *judge
	answered   []*history.Op
	puts       map[int64]*history.Op // by value
	revisionOf map[int64]int64       // by value
	putAt      map[int64]*history.Op // by revision
	revisions  []int64               // sorted
	ofKey      map[int64][]int64     // sorted revisions, by entry key
}

func (b *broadcastOrder) fail(op *history.Op, format string, args ...any) {
	b.j.fail(op.Key, []int64{op.ID}, format+": %v", append(args, op)...)
}

func (b *broadcastOrder) index(ops []*history.Op) bool {
	for _, op := range ops {
		var args, result bool
		switch n := len(op.Result); op.F {
		case "put":
			args, result = len(op.Arg) == 3 && b.puts[op.Arg[2]] == nil, n == 1
		case "scan":
			args, result = len(op.Arg) == 1, n%3 == 1
		case "watch":
			args, result = len(op.Arg) == 2, n%3 == 2
		case "read":
			args, result = len(op.Arg) == 1, n%2 == 0
		}
		if !args || op.Outcome == history.OK && !result || op.Level != history.Linearizable && op.Level != history.Stale {
			b.j.malformed(op)
			return false
		}
		if op.F == "put" {
			b.puts[op.Arg[2]] = op
		}
		if op.Outcome == history.OK {
			b.answered = append(b.answered, op)
		}
	}
	return true
}

// shownWrites returns key, value and revision of each write that an answer places.
func shownWrites(op *history.Op) []int64 {
	switch op.F {
	case "put":
		return []int64{op.Arg[1], op.Arg[2], op.Result[0]}
	case "scan":
		return op.Result[1:]
	case "watch":
		return op.Result[2:]
	}
	return nil
}

// source returns the put of an entry that op shows, or fails if none can have made it.
func (b *broadcastOrder) source(op *history.Op, key, value int64) *history.Op {
	switch put := b.puts[value]; {
	case put == nil || put.Arg[1] != key || put.Invoke > op.Return:
		b.fail(op, "value %d had not been put at key %d", value, key)
	case put.Outcome == history.Fail:
		b.fail(op, "put #%d failed and was applied", put.ID)
	default:
		return put
	}
	return nil
}

func (b *broadcastOrder) learnOrder() {
	for _, op := range b.answered {
		for w := range slices.Chunk(shownWrites(op), 3) {
			put, value, revision := b.source(op, w[0], w[1]), w[1], w[2]
			switch known, placed := b.revisionOf[value]; {
			case put == nil:
			case placed && known != revision:
				b.fail(op, "put #%d was applied twice, at revisions %d and %d", put.ID, known, revision)
			case !placed && b.putAt[revision] != nil:
				b.fail(op, "puts #%d and #%d share revision %d", b.putAt[revision].ID, put.ID, revision)
			case !placed:
				b.revisions = append(b.revisions, revision)
				b.revisionOf[value], b.putAt[revision] = revision, put
			}
		}
	}
	slices.Sort(b.revisions)
	for _, revision := range b.revisions {
		key := b.putAt[revision].Arg[1]
		b.ofKey[key] = append(b.ofKey[key], revision)
	}
}

// newestUpTo is 0 if all revisions are above the limit.
func newestUpTo(revisions []int64, limit int64) int64 {
	if i, _ := slices.BinarySearch(revisions, limit+1); i > 0 {
		return revisions[i-1]
	}
	return 0
}

// checkAnswers compares each answer with the order, and with the newest revision
// answered before it began: to its client for a local read, else to anybody.
func (b *broadcastOrder) checkAnswers() {
	slices.SortFunc(b.answered, func(x, y *history.Op) int { return cmp.Compare(x.Invoke, y.Invoke) })
	ended := slices.SortedFunc(slices.Values(b.answered), func(x, y *history.Op) int { return cmp.Compare(x.Return, y.Return) })
	seen, seenBy := int64(0), map[int64]int64{}
	for _, op := range b.answered {
		for ; ended[0].Return < op.Invoke; ended = ended[1:] {
			if e := ended[0]; e.F != "read" {
				seen, seenBy[e.Arg[0]] = max(seen, e.Result[0]), max(seenBy[e.Arg[0]], e.Result[0])
			}
		}
		floor := seen
		if op.Level == history.Stale {
			floor = seenBy[op.Arg[0]]
		}
		switch op.F {
		case "put":
			if op.Result[0] <= floor {
				b.fail(op, "a put is not ordered after revision %d, which was seen before it", floor)
			}
		case "scan":
			if op.Result[0] < floor {
				b.fail(op, "a read goes back from revision %d", floor)
			}
			b.checkCopy(op)
		case "watch":
			b.checkUpdate(op)
		case "read":
			b.checkFinal(op, floor)
		}
	}
}

// checkCopy wants exactly the newest write of each key up to the answer's revision.
func (b *broadcastOrder) checkCopy(op *history.Op) {
	shown := map[int64]int64{}
	for w := range slices.Chunk(shownWrites(op), 3) {
		shown[w[0]] = w[2]
	}
	for key, revisions := range b.ofKey {
		if want := newestUpTo(revisions, op.Result[0]); shown[key] != want {
			b.fail(op, "a copy is no prefix of the order: key %d should be of revision %d", key, want)
		}
	}
}

func (b *broadcastOrder) checkUpdate(op *history.Op) {
	after, revision, full := op.Arg[1], op.Result[0], op.Result[1] == 1
	switch previous, writes := newestUpTo(b.revisions, revision-1), shownWrites(op); {
	case revision < after || revision == after && !full:
		b.fail(op, "a watch repeats or goes back after revision %d", after)
	case full:
		b.checkCopy(op)
	case len(writes) != 3 || writes[2] != revision:
		b.fail(op, "an update is not the one write of its revision")
	case previous > after:
		b.fail(op, "a watch skips revision %d", previous)
	}
}

// checkFinal judges a read without revisions. A put of unknown outcome that only this
// read shows may have come last.
func (b *broadcastOrder) checkFinal(op *history.Op, floor int64) {
	shown := map[int64]int64{}
	for e := range slices.Chunk(op.Result, 2) {
		if b.source(op, e[0], e[1]) != nil {
			shown[e[0]] = cmp.Or(b.revisionOf[e[1]], floor)
		}
	}
	for key, revisions := range b.ofKey {
		if want := newestUpTo(revisions, floor); shown[key] < want {
			b.fail(op, "put #%d is lost", b.putAt[want].ID)
		}
	}
}
