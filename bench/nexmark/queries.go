package main

import (
	"hash/maphash"
	"iter"
)

// result is a multiset of rows, as a count and a hash.
type result struct{ rows, hash uint64 }

var hashSeed = maphash.MakeSeed()

func (r *result) add(a, b, c int64) {
	r.rows, r.hash = r.rows+1, r.hash+maphash.Comparable(hashSeed, [3]int64{a, b, c})
}

// A trait of a query is something that an acceleration needs to have an effect.
type trait uint8

const (
	joins trait = 1 << iota
	// pointStates are states other than maps. Only they can use a hash memtable.
	pointStates
	// reducingStates have a merge operator.
	reducingStates
	// growingState keeps rows, so that reads go to files. The other queries keep some counters,
	// which stay in the memtable and the block cache.
	growingState
)

// A query declares its states and returns the function that is timed.
type query struct {
	name      string
	traits    trait
	prepare   func(*backend, *result) job
	reference func([]event, *result)
}

func (q query) has(t trait) bool { return q.traits&t == t }

type job func(iter.Seq[*event])

var queries = []query{
	{"Q3", joins | growingState, localSellers, localSellersInMemory},
	{"Q4", joins | growingState | pointStates | reducingStates, categoryPrices, categoryPricesInMemory},
	{"Q5", pointStates | reducingStates, hotItems, hotItemsInMemory},
	{"Q9", joins | growingState | pointStates, winningBids, winningBidsInMemory},
	{"Q11", pointStates | reducingStates, userSessions, userSessionsInMemory},
	{"Q15", pointStates | reducingStates, biddingReport, biddingReportInMemory},
	{"Q20", joins | growingState, expandedBids, expandedBidsInMemory},
}

const (
	sliceMs, windowSlices = 2000, 5
	sessionGapMs          = 10_000
	// allPrices is the band of Q15 that has every bid. The others are 0 to 2.
	allPrices = 3
)

func isLocal(p *event) bool    { return p.class < regions/2 }
func isFeatured(a *event) bool { return a.class == 0 }
func priceBand(b *event) int64 { return b.price / 333_334 }

// localSellers is Q3: who in some states sells in one category.
func localSellers(b *backend, out *result) job {
	j := b.join(func(p, a event) { out.add(p.person, p.class, a.auction) })
	return func(events iter.Seq[*event]) {
		for e := range events {
			if e.kind == person && isLocal(e) {
				j.add(left, e.person, e.row)
			} else if e.kind == auction && isFeatured(e) {
				j.add(right, e.person, e.row)
			}
		}
		j.flush()
	}
}

// joinBids joins the chosen auctions with all bids, and returns each auction's category.
func joinBids(j joiner, events iter.Seq[*event], chosen func(*event) bool) (category []int64) {
	for e := range events {
		if e.kind == bid {
			j.add(right, e.auction, e.row)
		} else if e.kind == auction && chosen(e) {
			category = append(category, e.class)
			j.add(left, e.auction, e.row)
		}
	}
	j.flush()
	return category
}

func every(*event) bool { return true }

// categoryPrices is Q4: the sum and number of the winning prices in each category.
func categoryPrices(b *backend, out *result) job {
	highest, sum, count := b.reducing("max"), b.reducing("sum"), b.reducing("sum")
	j := b.join(func(a, bid event) {
		if bid.time <= a.expires {
			highest.add(a.auction, bid.price)
		}
	})
	return func(events iter.Seq[*event]) {
		for id, category := range joinBids(j, events, every) {
			if price := highest.get(int64(id)); price != nil {
				sum.add(category, decodeInt(price))
				count.add(category, 1)
			}
		}
		for category := range int64(categories) {
			out.add(category, decodeInt(sum.get(category)), decodeInt(count.get(category)))
		}
	}
}

// winningBids is Q9: the first of the highest bids of each auction.
func winningBids(b *backend, out *result) job {
	best := b.values()
	j := b.join(func(a, bid event) {
		if bid.time > a.expires {
			return
		}
		if row := best.get(a.auction); row == nil || parseRow(row).price < bid.price {
			best.set(a.auction, bid.row)
		}
	})
	return func(events iter.Seq[*event]) {
		for id := range joinBids(j, events, every) {
			if row := best.get(int64(id)); row != nil {
				bid := parseRow(row)
				out.add(bid.auction, bid.person, bid.price)
			}
		}
	}
}

// expandedBids is Q20: the bids in one category, with their auctions.
func expandedBids(b *backend, out *result) job {
	j := b.join(func(a, bid event) { out.add(a.person, bid.person, bid.price) })
	return func(events iter.Seq[*event]) { joinBids(j, events, isFeatured) }
}

// hotItems is Q5: the auction with most bids in each hopping window. Timers are on the heap.
func hotItems(b *backend, out *result) job {
	counts, timers := b.reducing("sum"), []map[int64]bool{{}}
	cell := func(slice int, auction int64) int64 { return int64(slice)<<32 | auction }
	fire := func() {
		totals, oldest := map[int64]int64{}, len(timers)-windowSlices
		for slice := max(oldest, 0); slice < len(timers); slice++ {
			for id := range timers[slice] {
				if totals[id] += decodeInt(counts.get(cell(slice, id))); slice == oldest {
					counts.clear(cell(slice, id))
				}
			}
		}
		addHottest(out, int64(len(timers)-1), totals)
		timers = append(timers, map[int64]bool{})
	}
	return func(events iter.Seq[*event]) {
		for e := range events {
			slice := int(e.time / sliceMs)
			if slice == len(timers) {
				fire()
			}
			if e.kind == bid {
				timers[slice][e.auction] = true
				counts.add(cell(slice, e.auction), 1)
			}
		}
		fire()
	}
}

func addHottest(out *result, window int64, totals map[int64]int64) {
	var best, most int64
	for id, n := range totals {
		if n > most || n == most && id < best {
			best, most = id, n
		}
	}
	out.add(window, best, most)
}

// userSessions is Q11: the number of bids in each session of a bidder.
func userSessions(b *backend, out *result) job {
	last, bids := b.values(), b.reducing("sum")
	endBefore := func(bidder, now int64) {
		if at := last.get(bidder); at != nil && decodeInt(at)+sessionGapMs < now {
			out.add(bidder, decodeInt(at), decodeInt(bids.get(bidder)))
			bids.clear(bidder)
		}
	}
	return func(events iter.Seq[*event]) {
		var people int64
		for e := range events {
			if people = max(people, e.person+1); e.kind == bid {
				endBefore(e.person, e.time)
				last.set(e.person, encodeInt(e.time))
				bids.add(e.person, 1)
			}
		}
		for bidder := range people {
			endBefore(bidder, 1<<62)
		}
	}
}

// biddingReport is Q15: the bids, distinct bidders and distinct auctions of a day by price band.
func biddingReport(b *backend, out *result) job {
	const columns = 3
	seen, counts := b.maps(), b.reducing("sum")
	distinct := func(column, id, band int64) {
		bands := decodeInt(seen.entry(column, encodeInt(id)))
		if bands == 0 {
			counts.add(allPrices*columns+column, 1)
		}
		if bands&(1<<band) == 0 {
			counts.add(band*columns+column, 1)
			seen.put(column, encodeInt(id), encodeInt(bands|1<<band))
		}
	}
	return func(events iter.Seq[*event]) {
		for e := range events {
			if e.kind == bid {
				counts.add(allPrices*columns, 1)
				counts.add(priceBand(e)*columns, 1)
				distinct(1, e.person, priceBand(e))
				distinct(2, e.auction, priceBand(e))
			}
		}
		for cell := range int64((allPrices + 1) * columns) {
			out.add(cell/columns, cell%columns, decodeInt(counts.get(cell)))
		}
	}
}
