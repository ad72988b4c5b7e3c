package main

import (
	"encoding/binary"
	"math/rand/v2"
)

type eventKind uint8

const (
	person eventKind = iota
	auction
	bid
)

// event is a person, an auction or a bid. Times are in milliseconds.
type event struct {
	kind eventKind
	// person is the new person, the seller or the bidder.
	person, auction      int64
	time, expires, price int64
	// class is a person's state or an auction's category.
	class int64
	// row is the event as a join stores it.
	row []byte
}

const (
	eventsPerMs     = 10
	eventsPerSecond = 1000 * eventsPerMs
	categories      = 5
	regions         = 6
	openAuctions    = 100
	activePeople    = 1000
)

// rowBytes are Nexmark's average sizes, by kind.
var rowBytes = [...]int{200, 500, 100}

// generate follows Nexmark's defaults: of 50 events one is a person and three are auctions.
// Half of the bids go to a hot auction, and three quarters of the events to a hot person.
func generate(count int, seed uint64) []event {
	rnd := rand.New(rand.NewPCG(seed, 0))
	pick := func(existing, recent int64, hotPercent int) int64 {
		if rnd.IntN(100) < hotPercent {
			return (existing - 1) / 100 * 100
		}
		return existing - 1 - rnd.Int64N(min(existing, recent))
	}
	events := make([]event, count)
	var people, auctions int64
	for i := range events {
		e := event{time: int64(i / eventsPerMs)}
		switch {
		case i%50 == 0:
			e.kind, e.person, e.class = person, people, rnd.Int64N(regions)
			people++
		case i%50 <= 3:
			e.kind, e.auction, e.class = auction, auctions, rnd.Int64N(categories)
			e.person, e.expires = pick(people, activePeople, 75), e.time+1+rnd.Int64N(333)
			auctions++
		default:
			e.kind, e.price = bid, 1+rnd.Int64N(1_000_000)
			e.auction, e.person = pick(auctions, openAuctions, 50), pick(people, activePeople, 75)
		}
		e.row = make([]byte, 0, rowBytes[e.kind])
		for _, field := range e.fields() {
			e.row = binary.LittleEndian.AppendUint64(e.row, uint64(*field))
		}
		for len(e.row) < rowBytes[e.kind] {
			e.row = append(e.row, byte('a'+rnd.IntN(26)))
		}
		events[i] = e
	}
	return events
}

func (e *event) fields() [6]*int64 {
	return [...]*int64{&e.person, &e.auction, &e.time, &e.expires, &e.price, &e.class}
}

func parseRow(row []byte) event {
	e := event{row: row}
	for i, field := range e.fields() {
		*field = int64(binary.LittleEndian.Uint64(row[8*i:]))
	}
	return e
}
