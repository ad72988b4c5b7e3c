package kafka

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/consume"
	"github.com/keelstate/keelstate/keygroup"
)

const (
	maxKeyBytes     = 32 << 10
	defaultMaxAhead = 24 * time.Hour
)

type decoder[V any] struct {
	*Consumer[V]
	keyType keel.Type
	// needsTime is false for a job that may not care about the timestamps of its topic.
	needsTime bool
}

func (d decoder[V]) prepare(in consume.Record) (out consume.Prepared, problem *Problem) {
	r := Record[V]{Kafka: in.Data.(*kgo.Record)}
	bad := func(remedy, format string, args ...any) *Problem {
		return &Problem{Key: r.Kafka.Key, Value: r.Kafka.Value, Cause: fmt.Errorf(format, args...), Remedy: remedy}
	}
	defer func() {
		if p := recover(); p != nil {
			problem = bad("correct DecodeKey, Decode or Time", "%w: panic: %v", ErrDecode, p)
		}
	}()
	if r.Kafka.Key == nil {
		return out, bad("let the producer set one", "%w", ErrNoKey)
	}
	var err error
	if r.Key, out.Key, err = d.key(r.Kafka.Key); err != nil {
		return out, bad("set DecodeKey, or use a new keyspace with the right key type",
			"%w: its key: %w", ErrDecode, err)
	}
	if r.Value, err = d.value(r.Kafka.Value); err != nil {
		return out, bad("correct the producer, or Decode", "%w: %w", ErrDecode, err)
	}
	if r.Time = r.Kafka.Timestamp; d.Time != nil {
		r.Time = d.Time(r)
	}
	// A watermark cannot be taken back, so one record from the future would fire every timer.
	if r.Time.Unix() >= 0 && time.Until(r.Time) < cmp.Or(d.MaxAhead, defaultMaxAhead) {
		out.Time = r.Time
	} else if d.needsTime {
		return out, bad("check the unit of the producer's times, Time and MaxAhead", "%w: %v", ErrTime, r.Time.UTC())
	}
	out.Run = func(ctx context.Context, watermark time.Time) error {
		r.Watermark = watermark
		return d.OnRecord(ctx, r)
	}
	return out, nil
}

func (d decoder[V]) key(b []byte) (key any, encoded []byte, err error) {
	switch {
	case d.DecodeKey != nil:
		key, err = d.DecodeKey(bytes.Clone(b))
	case d.keyType == keygroup.String:
		key = string(b)
	case d.keyType == keygroup.Bytes:
		key = bytes.Clone(b)
	case d.keyType == keygroup.Int64 && len(b) == 8:
		key = int64(binary.BigEndian.Uint64(b))
	case d.keyType == keygroup.Int32 && len(b) == 4:
		key = int32(binary.BigEndian.Uint32(b))
	default:
		err = fmt.Errorf("%d bytes are no %s", len(b), d.keyType)
	}
	if err == nil {
		encoded, err = keygroup.AppendEncode(make([]byte, 0, len(b)), d.keyType, key)
	}
	if err == nil && len(encoded) > maxKeyBytes {
		err = fmt.Errorf("it has %d bytes, at most %d", len(encoded), maxKeyBytes)
	}
	if err != nil {
		return nil, nil, err
	}
	return key, encoded, nil
}

// value hands out copies, because a function may change them and then run again.
func (d decoder[V]) value(b []byte) (v V, err error) {
	if d.Decode != nil {
		return d.Decode(bytes.Clone(b))
	}
	switch to := any(&v).(type) {
	case *[]byte:
		*to = bytes.Clone(b)
		return v, nil
	case *string:
		*to = string(b)
	default:
		err = json.Unmarshal(b, to)
	}
	if b == nil {
		err = errors.New("it is a tombstone, which only Decode or values of type []byte can tell from others")
	}
	return v, err
}
