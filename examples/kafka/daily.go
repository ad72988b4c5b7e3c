package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/kafka"
)

type flight struct {
	Date  time.Time
	Delay int64
}

// daily keeps a sum for each airport and open day, and appends it to the airport's list when the day ends.
func daily(ctx context.Context, space *keel.Keyspace) (kafka.Consumer[flight], error) {
	delay, delayErr := keel.DeclareReducing(ctx, space, "delay", "sum", keel.Int64)
	ends, endsErr := keel.DeclareEventTimers(ctx, space, "ends")
	days, daysErr := keel.DeclareList(ctx, space.WithFeed(keel.Feed{}), "days", keel.String)
	onFlight := func(ctx context.Context, r kafka.Record[flight]) error {
		day := r.Time.UTC().Truncate(24 * time.Hour)
		_, addErr := delay.In(day.Format(time.DateOnly)).Add(ctx, r.Key, r.Value.Delay)
		_, setErr := ends.Set(ctx, r.Key, day.AddDate(0, 0, 1))
		return cmp.Or(addErr, setErr)
	}
	onEnd := func(ctx context.Context, t keel.Timer) error {
		day := t.Time.AddDate(0, 0, -1).Format(time.DateOnly)
		sum, _, getErr := delay.In(day).Get(ctx, t.Key)
		_, addErr := days.Add(ctx, t.Key, fmt.Sprint(day, ",", sum))
		_, clearErr := delay.In(day).Clear(ctx, t.Key)
		return cmp.Or(getErr, addErr, clearErr)
	}
	return kafka.Consumer[flight]{
		Keyspace: space, OnRecord: onFlight, OnTimer: kafka.Timers{ends: onEnd},
		Time: func(r kafka.Record[flight]) time.Time { return r.Value.Date }, Idle: 5 * time.Minute,
	}, cmp.Or(delayErr, endsErr, daysErr)
}
