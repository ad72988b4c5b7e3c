package check

import (
	"cmp"
	"math/bits"
	"slices"
	"time"

	"github.com/keelstate/keelstate/jepsen/history"
)

// clockAgreement is how much early a wrong clock may make an expiry (docs/ttl.md).
const clockAgreement = time.Second

// TTL checks sums that expire, in which each add is one bit: no add vanishes early,
// and none that has vanished comes back. Under faults expiry may be late by any time.
type TTL struct{}

// Name is "ttl".
func (TTL) Name() string { return "ttl" }

// Check judges each sum by itself.
func (TTL) Check(ops []*history.Op, o Options) Result {
	return check("ttl", ops, o, func(j *judge) {
		keys, by := byKey(ops)
		expired := 0
		for _, key := range keys {
			expired += checkExpiringSum(j, by[key])
		}
		if j.note("%d adds expired", expired); expired == 0 {
			j.undecided("", nil, "nothing was seen to expire: nothing is proved")
		}
	})
}

func checkExpiringSum(j *judge, ops []*history.Op) (expired int) {
	slices.SortFunc(ops, func(x, y *history.Op) int { return cmp.Compare(x.Return, y.Return) })
	var adds, reads []*history.Op
	var used int64
	for _, op := range ops {
		switch {
		case op.Outcome == history.Fail, op.F == "mark", op.F == "read" && op.Open():
		case op.F == "add" && len(op.Arg) == 2 && bits.OnesCount64(uint64(op.Arg[0])) == 1 && used&op.Arg[0] == 0:
			adds, used = append(adds, op), used|op.Arg[0]
		case op.F == "read" && len(op.Result) == 1:
			reads = append(reads, op)
		default:
			j.malformed(op)
			return 0
		}
	}
	for _, r := range reads {
		if r.Result[0]&^used != 0 {
			j.fail(r.Key, []int64{r.ID}, "a sum holds an add that failed or was never sent: %v", r)
		}
	}
	for _, add := range adds {
		if followAdd(j, add, earliestExpiry(add, adds), reads) {
			expired++
		}
	}
	return expired
}

// earliestExpiry extends an add's life by each add that was acknowledged within it.
// adds are sorted by Return.
func earliestExpiry(add *history.Op, adds []*history.Op) int64 {
	life := int64(time.Duration(add.Arg[1])*time.Millisecond - clockAgreement)
	until := add.Invoke + life
	for _, next := range adds {
		if next.Return < until {
			until = max(until, next.Invoke+life)
		}
	}
	return until
}

// followAdd looks for an add in reads, sorted by Return, and reports whether it vanished.
func followAdd(j *judge, add *history.Op, earliest int64, reads []*history.Op) bool {
	applied := add.Return
	var gone *history.Op
	for _, r := range reads {
		switch has := r.Result[0]&add.Arg[0] != 0; {
		case has && r.Return < add.Invoke:
			j.fail(r.Key, []int64{r.ID, add.ID}, "a read saw what had not begun: %v, and later %v", r, add)
		case has && gone != nil && gone.Return < r.Invoke:
			j.fail(r.Key, []int64{add.ID, gone.ID, r.ID}, "an expired add came back: %v is missing in %v and present in %v", add, gone, r)
		case has:
			applied = min(applied, r.Return)
		case gone == nil && applied < r.Invoke:
			if gone = r; r.Return < earliest {
				j.fail(r.Key, []int64{add.ID, r.ID}, "an add expired early: %v is missing in %v", add, r)
			}
		}
	}
	return gone != nil
}
