// Command kafka adds up each day's flight delays per airport from a Kafka topic, exactly once. See README.md.
package main

import (
	"context"
	"flag"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	keel "github.com/keelstate/keelstate/client"
)

var (
	endpoints = flag.String("endpoints", "127.0.0.1:7401", "nodes, separated by commas")
	brokers   = flag.String("brokers", "127.0.0.1:9092", "Kafka brokers, separated by commas")
	topic     = flag.String("topic", "flights", "topic whose keys are airports")
	name      = flag.String("name", "daily", "name of the keyspace and of the consumer group")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client, err := keel.Open(ctx, strings.Split(*endpoints, ","))
	if err != nil {
		log.Fatal(err)
	}
	job, err := daily(ctx, client.Keyspace(*name, keel.String.Type()))
	if err != nil {
		log.Fatal(err)
	}
	job.Brokers, job.Topic, job.Group = strings.Split(*brokers, ","), *topic, *name
	job.Options = []kgo.Opt{kgo.SessionTimeout(6 * time.Second), kgo.HeartbeatInterval(time.Second)}
	if err := job.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
