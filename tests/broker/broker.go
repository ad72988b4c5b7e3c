// Package broker runs a real Apache Kafka broker on loopback, for tests, benchmarks and the demo.
package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/keelstate/keelstate/tests/procs"
)

// The one user of the broker's SASL port, for the mechanism PLAIN.
const (
	User     = "worker"
	Password = "secret"
)

// Broker keeps its addresses and topics through a restart.
type Broker struct {
	*procs.Process
	// Client produces to the partition that a record names.
	Client               *kgo.Client
	Address, SASLAddress string
	// Certificate is that of the SASL port, which speaks TLS.
	Certificate []byte

	command []string
	log     string
}

// Start starts a broker of the checkout at root, with its data in dir.
func Start(ctx context.Context, root, dir string) (*Broker, error) {
	a, err := procs.FreeAddrs(3)
	if err != nil {
		return nil, err
	}
	keys := filepath.Join(dir, "kafka.pem")
	port := func(address string) string { return address[strings.LastIndex(address, ":")+1:] }
	b := &Broker{Address: a[0], SASLAddress: a[2], log: filepath.Join(dir, "kafka.log"), command: []string{
		filepath.Join(root, "scripts/kafka.sh"), filepath.Join(dir, "kafka"), port(a[0]), port(a[1]),
		fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s,SASL://%s", a[0], a[1], a[2]),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_SSL",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + keys,
		"sasl.enabled.mechanisms=PLAIN", "log.cleaner.backoff.ms=200",
		"listener.name.sasl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule " +
			fmt.Sprintf("required user_%s=%q;", User, Password)}}
	if b.Certificate, err = writeKeyStore(keys); err != nil {
		return nil, err
	}
	if b.Client, err = b.NewClient(); err != nil {
		return nil, err
	}
	if err := b.Restart(ctx); err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// NewClient returns another client like Client.
func (b *Broker) NewClient(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, kgo.SeedBrokers(b.Address), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(-1))...)
}

// Restart kills the broker if it runs, and starts it.
func (b *Broker) Restart(ctx context.Context) (err error) {
	if b.Process != nil {
		b.Kill()
	}
	if b.Process, err = procs.StartLogged(exec.Command(b.command[0], b.command[1:]...), b.log); err != nil {
		return err
	}
	for range 3 { // on a busy machine, the JVM can need more than one wait's minute
		if err = b.WaitListening(ctx, b.Address); !errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	return err
}

// Close kills the broker.
func (b *Broker) Close() {
	if b.Client.Close(); b.Process != nil {
		b.Kill()
	}
}

// Create makes a topic with settings of the form name=value.
func (b *Broker) Create(ctx context.Context, topic string, partitions int32, settings ...string) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: partitions, ReplicationFactor: 1}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req.Topics = append(req.Topics, t)
	res, err := req.RequestWith(ctx, b.Client)
	if err != nil || res.Topics[0].ErrorCode != 0 {
		return fmt.Errorf("creating %s: %w", topic, cmp.Or(err, fmt.Errorf("%+v", res)))
	}
	return b.await(ctx, topic, partitions)
}

// Grow adds partitions up to a number.
func (b *Broker) Grow(ctx context.Context, topic string, partitions int32) error {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: partitions}}
	_, err := req.RequestWith(ctx, b.Client)
	return errors.Join(err, b.await(ctx, topic, partitions))
}

// Delete removes a topic.
func (b *Broker) Delete(ctx context.Context, topic string) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TopicNames, req.Topics = []string{topic}, []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}
	_, err := req.RequestWith(ctx, b.Client)
	return errors.Join(err, b.await(ctx, topic, 0))
}

// await waits until the broker serves what its controller has decided.
func (b *Broker) await(ctx context.Context, topic string, partitions int32) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	for req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}; ; <-time.After(20 * time.Millisecond) {
		res, err := req.RequestWith(ctx, b.Client)
		if err != nil || len(res.Topics[0].Partitions) == int(partitions) {
			return err
		}
	}
}

// Produce sends records with a new client, which knows the topics as they are now.
func (b *Broker) Produce(ctx context.Context, records ...*kgo.Record) error {
	// A partition that is not led yet refuses its first batch, and would take the second if that were in flight too.
	producer, err := b.NewClient(kgo.DisableIdempotentWrite())
	if err != nil {
		return err
	}
	defer producer.Close()
	return producer.ProduceSync(ctx, records...).FirstErr()
}

// Trim removes the records of the first partition below an offset, as retention does.
func (b *Broker) Trim(ctx context.Context, topic string, offset int64) error {
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.Topics = []kmsg.DeleteRecordsRequestTopic{
		{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}}}
	res, err := req.RequestWith(ctx, b.Client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(res.Topics[0].Partitions[0].ErrorCode)
}

// Committed returns the sum of the offsets that a group has in Kafka.
func (b *Broker) Committed(ctx context.Context, group string) (sum int64, _ error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = group
	res, err := req.RequestWith(ctx, b.Client)
	if err != nil {
		return 0, err
	}
	for _, t := range res.Topics {
		for _, p := range t.Partitions {
			sum += p.Offset
		}
	}
	return sum, nil
}

// Murmur2 is the partition that Java's producer gives a key.
func Murmur2(key []byte, partitions int32) int32 {
	return int32(kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(&kgo.Record{Key: key}, int(partitions)))
}

// CRC32 is the partition that librdkafka gives a key.
func CRC32(key []byte, partitions int32) int32 {
	return int32(crc32.ChecksumIEEE(key) % uint32(partitions))
}
