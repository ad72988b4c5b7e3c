package main

import (
	"iter"

	"github.com/keelstate/keelstate/engine/state"
)

const (
	// openingBatch accounts are opened in one write.
	openingBatch = 1000
	// pastSamples intervals of pastReads reads are more than the policies need to settle.
	pastSamples, pastReads = 12, 2000
)

// balances is not a Nexmark query. Those read only recent keys and often ask for absent ones,
// so the filter policy has nothing to change. Here each bid is charged to any one of many
// accounts, which all exist. The store starts as after a long run: the policies have seen
// such reads, and the files have been rewritten since.
func balances(accounts int64) query {
	payer := func(e *event) int64 { return (e.price*1_000_003 + e.time) % accounts }
	opening := func(account int64) int64 { return account * 7919 % 1_000_000_007 }
	prepare := func(b *backend, out *result) job {
		h := b.values()
		for account := range accounts {
			h.stage(account, state.Mutation{Op: state.OpValuePut, Value: encodeInt(opening(account))})
			if (account+1)%openingBatch == 0 || account+1 == accounts {
				b.commit()
			}
		}
		b.check(b.store.Flush())
		for read := range int64(pastSamples * pastReads) {
			if h.get(read * 1_000_003 % accounts); (read+1)%pastReads == 0 {
				b.check(b.store.Adapt())
			}
		}
		b.check(b.store.Compact())
		return func(events iter.Seq[*event]) {
			for e := range events {
				if e.kind == bid {
					left := decodeInt(h.get(payer(e))) - e.price
					h.set(payer(e), encodeInt(left))
					out.add(payer(e), left, 0)
				}
			}
		}
	}
	reference := func(events []event, out *result) {
		charged := map[int64]int64{}
		for _, e := range ofKind(events, bid) {
			charged[payer(e)] += e.price
			out.add(payer(e), opening(payer(e))-charged[payer(e)], 0)
		}
	}
	return query{balancesQuery, pointStates | growingState, prepare, reference}
}
