package main

// The queries as plain computations in memory. Ids count from 0, so they index these lists.

func ofKind(events []event, kind eventKind) (out []*event) {
	for i := range events {
		if events[i].kind == kind {
			out = append(out, &events[i])
		}
	}
	return out
}

func localSellersInMemory(events []event, out *result) {
	people := ofKind(events, person)
	for _, a := range ofKind(events, auction) {
		if p := people[a.person]; isFeatured(a) && isLocal(p) {
			out.add(p.person, p.class, a.auction)
		}
	}
}

// winners maps auctions to their winning bids.
func winners(events []event) map[*event]*event {
	auctions, won := ofKind(events, auction), map[*event]*event{}
	for _, b := range ofKind(events, bid) {
		if a := auctions[b.auction]; b.time <= a.expires && (won[a] == nil || b.price > won[a].price) {
			won[a] = b
		}
	}
	return won
}

func categoryPricesInMemory(events []event, out *result) {
	var sum, count [categories]int64
	for a, b := range winners(events) {
		sum[a.class] += b.price
		count[a.class]++
	}
	for category := range sum {
		out.add(int64(category), sum[category], count[category])
	}
}

func winningBidsInMemory(events []event, out *result) {
	for _, b := range winners(events) {
		out.add(b.auction, b.person, b.price)
	}
}

func expandedBidsInMemory(events []event, out *result) {
	auctions := ofKind(events, auction)
	for _, b := range ofKind(events, bid) {
		if a := auctions[b.auction]; isFeatured(a) {
			out.add(a.person, b.person, b.price)
		}
	}
}

func hotItemsInMemory(events []event, out *result) {
	bids := ofKind(events, bid)
	for window := range events[len(events)-1].time/sliceMs + 1 {
		totals := map[int64]int64{}
		for _, b := range bids {
			if age := window - b.time/sliceMs; age >= 0 && age < windowSlices {
				totals[b.auction]++
			}
		}
		addHottest(out, window, totals)
	}
}

func userSessionsInMemory(events []event, out *result) {
	times := map[int64][]int64{}
	for _, b := range ofKind(events, bid) {
		times[b.person] = append(times[b.person], b.time)
	}
	for bidder, at := range times {
		first := 0
		for i := range at {
			if i+1 == len(at) || at[i+1]-at[i] > sessionGapMs {
				out.add(bidder, at[i], int64(i+1-first))
				first = i + 1
			}
		}
	}
}

func biddingReportInMemory(events []event, out *result) {
	for band := range int64(allPrices + 1) {
		count, bidders, auctions := 0, map[int64]bool{}, map[int64]bool{}
		for _, b := range ofKind(events, bid) {
			if band == allPrices || band == priceBand(b) {
				count, bidders[b.person], auctions[b.auction] = count+1, true, true
			}
		}
		for column, n := range []int{count, len(bidders), len(auctions)} {
			out.add(band, int64(column), int64(n))
		}
	}
}
