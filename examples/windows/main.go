// Command windows adds up each day's flight delays per airport, exactly once. See README.md.
package main

import (
	"context"
	"encoding/csv"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

var (
	endpoints = flag.String("endpoints", "127.0.0.1:7401", "nodes, separated by commas")
	certsDir  = flag.String("certs-dir", "", "directory written by keelctl certs client; turns on TLS")
	keyspace  = flag.String("keyspace", "windows", "keyspace of the states")
	by        = flag.String("by", "origin", "column of the airport")
	worker    = flag.Int("worker", 0, "number of this worker, from 0")
	workers   = flag.Int("workers", 1, "number of workers")
	final     = flag.Bool("final", false, "the input is complete, so close its last day too")
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err) // the next run continues from the stored positions
	}
	return v
}

func main() {
	if flag.Parse(); flag.NArg() > 0 {
		log.Fatal("give the flights on standard input: windows [flags] < flights.csv")
	}
	ctx := context.Background()
	client := must(keel.Open(ctx, strings.Split(*endpoints, ","), keel.WithCertsDir(*certsDir), keel.WithCallTimeout(time.Minute)))
	space := client.Keyspace(*keyspace, keel.String.Type())
	expiring := space.WithTTL(keel.TTL{Duration: 48 * time.Hour, EventTime: true})
	delay := must(keel.DeclareReducing(ctx, expiring, "delay", "sum", keel.Int64)) // a namespace per open day
	ends := must(keel.DeclareEventTimers(ctx, space, "ends"))
	days := must(keel.DeclareList(ctx, space.WithFeed(keel.Feed{}), "days", keel.String))
	job := must(keel.DeclareJob(ctx, space, "daily"))
	owner := must(job.AcquireShare(ctx, *worker, *workers))
	batch, start := owner.Batch(), must(owner.Offset("flights"))
	// commit stores the flights so far, and closes the days that end by the watermark, or so many days after it.
	commit := func(today time.Time, after int) {
		for must(batch.Watermark("flights", today).Commit(ctx)); ; must(batch.Commit(ctx)) {
			due := must(ends.Due(ctx, owner.KeyGroups(), must(owner.Watermark()).AddDate(0, 0, after), 1000))
			reads, sums := client.ReadBatch(), make([]*keel.Future[int64], len(due))
			if batch = owner.Batch(); len(due) == 0 {
				return
			}
			for i, t := range due {
				sums[i] = delay.In(dayBefore(t.Time)).Queue(reads, t.Key)
			}
			must(0, reads.Do(ctx))
			for i, t := range due {
				day, sum := dayBefore(t.Time), must(sums[i].Get()).Value
				batch.Add(ends.ConsumeOp(t), delay.In(day).ClearOp(t.Key), days.AddOp(t.Key, fmt.Sprint(day, ",", sum)))
			}
		}
	}
	advanced := time.Now()
	read, today, offset := flights(csv.NewReader(os.Stdin)), time.Time{}, uint64(0)
	for airport, day, minutes := read(); airport != ""; airport, day, minutes = read() {
		if day.Before(today) {
			log.Fatalf("flight %d is of an earlier day than the one before it; sort the input by date", offset+1)
		} else if offset >= start && (day.After(today) || batch.Len() >= 2000) {
			commit(day, 0)
			if time.Since(advanced) > 5*time.Second {
				must(job.AdvanceWatermark(ctx)) // only as far as the slowest worker
				advanced = time.Now()
			}
		}
		if end := day.AddDate(0, 0, 1); offset >= start && owner.Owns(airport) {
			add := delay.In(dayBefore(end)).AddOp(airport, minutes).At(day)
			batch.Record("flights", offset, add, ends.SetOp(airport, end))
		} else if offset >= start {
			batch.Record("flights", offset)
		}
		today, offset = day, offset+1
	}
	if offset < start {
		log.Fatalf("the job has read %d flights and the input has %d; for another input use another --keyspace", start, offset)
	} else if *final {
		commit(today, 1)
	}
	commit(today, 0)
	must(0, owner.Flush(ctx))
	must(job.AdvanceWatermark(ctx))
	must(0, client.Close(ctx))
}

func dayBefore(end time.Time) string { return end.AddDate(0, 0, -1).Format(time.DateOnly) }

// flights returns a function that reads the next flight. At the end the airport is empty.
func flights(in *csv.Reader) func() (airport string, day time.Time, minutes int64) {
	in.LazyQuotes = true // a byte order mark may come before the first quote
	header, _ := in.Read()
	column := func(name string) int {
		return slices.IndexFunc(header, func(h string) bool { return strings.EqualFold(strings.Trim(h, "\ufeff\" "), name) })
	}
	key, date, delay := column(*by), column("date"), column("delay")
	if in.LazyQuotes = false; min(key, date, delay) < 0 || strings.Contains(strings.Join(header, ""), "\r") {
		log.Fatalf("the first line must name the columns date, delay and %q; use UTF-8, commas, and LF or CRLF line ends", *by)
	}
	return func() (string, time.Time, int64) {
		row, err := in.Read()
		for ; err == nil && strings.Join(row, "") == ""; row, err = in.Read() { // a spreadsheet's empty rows
		}
		if errors.Is(err, io.EOF) {
			return "", time.Time{}, 0
		}
		airport := strings.TrimSpace(must(row, err)[key])
		at, badDate := time.Parse("2006/01/02 15:04", strings.TrimSpace(row[date]))
		minutes, badDelay := strconv.ParseInt(strings.TrimSpace(row[delay]), 10, 64)
		if line, _ := in.FieldPos(0); airport == "" || airport != strings.ToValidUTF8(airport, "") || errors.Join(badDate, badDelay) != nil {
			log.Fatalf("line %d needs an airport in UTF-8, a date like 2001/01/31 18:05 and a delay in whole minutes: %.200q", line, row)
		}
		return airport, at.Truncate(24 * time.Hour), minutes
	}
}
