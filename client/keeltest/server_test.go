package keeltest_test

import (
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// lists is a list state with keys in every shard.
type lists struct {
	t     *testing.T
	state *keel.List[string]
}

const keys = 12

func declare(t *testing.T, s *keeltest.Server, ttl keel.TTL) lists {
	t.Helper()
	state, err := keel.DeclareList(t.Context(), s.Client().Keyspace("shop", keel.Int64.Type()).WithTTL(ttl), "cart", keel.String)
	if err != nil {
		t.Fatal(err)
	}
	return lists{t, state}
}

func (l lists) add(element string) {
	l.t.Helper()
	for key := range keys {
		if _, err := l.state.Add(l.t.Context(), key, element); err != nil {
			l.t.Fatal(err)
		}
	}
}

func (l lists) want(elements string) {
	l.t.Helper()
	for key := range keys {
		if got, err := l.state.Get(l.t.Context(), key); err != nil || strings.Join(got, " ") != elements {
			l.t.Fatalf("key %d has %q, %v; want %q", key, got, err, elements)
		}
	}
}

func TestValuesExpireAtTheExactMillisecond(t *testing.T) {
	for _, life := range []time.Duration{2 * time.Millisecond, time.Hour, 50 * 365 * 24 * time.Hour} {
		t.Run(life.String(), func(t *testing.T) {
			t.Parallel()
			s := keeltest.New(t, keeltest.Options{Shards: 3})
			l := declare(t, s, keel.TTL{Duration: life})
			l.add("old")
			s.Advance(life - time.Millisecond)
			l.add("new")
			l.want("old new")
			s.Advance(time.Millisecond)
			l.want("new")
			s.Advance(life - time.Millisecond)
			l.want("")
		})
	}
}

func TestReadsRefreshByTheManualClock(t *testing.T) {
	start := time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)
	s := keeltest.New(t, keeltest.Options{Start: start})
	l := declare(t, s, keel.TTL{Duration: time.Hour, RefreshOnRead: true})
	l.add("tea")
	for range 3 {
		s.Advance(40 * time.Minute)
		l.want("tea")
	}
	s.Advance(time.Hour)
	l.want("")
	if passed := s.Now().Sub(start); passed != 3*time.Hour {
		t.Errorf("%v have passed", passed)
	}
}

// fatalRecorder keeps the message of Fatalf and does not fail the test.
type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestMisuseIsNamed(t *testing.T) {
	for want, misuse := range map[string]func(testing.TB){
		"only moves forward": func(t testing.TB) { keeltest.New(t, keeltest.Options{}).Advance(-1) },
		"Start is in 1970":   func(t testing.TB) { keeltest.New(t, keeltest.Options{Start: time.Unix(0, 0)}) },
		"shards":             func(t testing.TB) { keeltest.New(t, keeltest.Options{Shards: -1}) },
	} {
		r := &fatalRecorder{TB: t}
		var running sync.WaitGroup
		running.Go(func() { misuse(r) })
		running.Wait()
		if !strings.Contains(r.message, want) {
			t.Errorf("got %q, want %q", r.message, want)
		}
	}
}

func TestNoDependencyUsesCgo(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", "{{if and .CgoFiles (not .Standard)}}{{.ImportPath}}{{end}}", ".")
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=1", "GOOS=linux")
	if out, err := cmd.Output(); err != nil || len(out) > 0 {
		t.Errorf("packages with cgo: %s, %v", out, err)
	}
}
