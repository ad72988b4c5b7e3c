package wire

import (
	"context"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/store/tuning"
)

const retuneInterval = 300 * time.Millisecond

// Retune sets random switches of a keyspace's states until ctx ends, and returns how often
// the cluster accepted one. Half of the changes are back to auto.
func Retune(ctx context.Context, endpoints []string, keyspace string, seed uint64) (accepted int, err error) {
	return RetuneEvery(ctx, retuneInterval, endpoints, keyspace, seed)
}

// RetuneEvery is Retune with another pause between two changes.
func RetuneEvery(ctx context.Context, interval time.Duration, endpoints []string, keyspace string,
	seed uint64) (accepted int, err error) {
	c, err := Dial(endpoints)
	if err != nil {
		return 0, err
	}
	rnd := rand.New(rand.NewPCG(seed, 0))
	for {
		select {
		case <-ctx.Done():
			return accepted, c.Close()
		case <-time.After(interval):
		}
		// Faults make calls fail, and some values do not fit the state's kind.
		if setRandomSwitch(ctx, c.conns[rnd.IntN(len(c.conns))], keyspace, rnd) {
			accepted++
		}
	}
}

func setRandomSwitch(ctx context.Context, conn *grpc.ClientConn, keyspace string, rnd *rand.Rand) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	list, err := keelstatepb.NewClusterClient(conn).ListStates(ctx, &keelstatepb.ListStatesRequest{Keyspace: keyspace})
	states := list.GetDeclarations()
	if err != nil || len(states) == 0 {
		return false
	}
	d, value := tuning.Definitions[rnd.IntN(len(tuning.Definitions))], tuning.Auto
	if rnd.IntN(2) == 0 {
		value = d.Values[1+rnd.IntN(len(d.Values)-1)]
	}
	_, err = keelstatepb.NewTuningClient(conn).SetSwitches(ctx, &keelstatepb.SetSwitchesRequest{
		Keyspace: keyspace, Name: states[rnd.IntN(len(states))].GetName(), Switches: map[string]string{d.Name: value}})
	return err == nil
}
