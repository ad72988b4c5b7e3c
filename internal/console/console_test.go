package console

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func request(h http.Handler, method, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, path, nil))
	return w
}

func TestRoutes(t *testing.T) {
	h := Handler(func(context.Context) *Overview { return NoCluster("n1", "the node is starting") })
	for path, want := range map[string]string{
		"/": "<title>", OverviewPath: "the node is starting", "/console/uplot/LICENSE": "MIT",
		"/console/main.js": fmt.Sprintf("POLL_MS = %d;", PollInterval.Milliseconds()),
	} {
		w := request(h, http.MethodGet, path)
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) || w.Header().Get("Content-Security-Policy") == "" {
			t.Errorf("GET %s: %d %v %.200s", path, w.Code, w.Header(), w.Body)
		}
		if code := request(h, http.MethodPost, path).Code; code != http.StatusMethodNotAllowed {
			t.Errorf("POST %s: %d", path, code)
		}
	}
	if w := request(h, http.MethodGet, "/console/"); w.Code != http.StatusFound || w.Header().Get("Location") != "/" {
		t.Errorf("GET /console/: %d %v", w.Code, w.Header())
	}
	for _, path := range []string{"/nothing", "/main.js", "/debug/pprof/", "/console/uplot", "/console/uplot/", "/console/nothing.js"} {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			if code := request(h, method, path).Code; code != http.StatusNotFound {
				t.Errorf("%s %s: %d", method, path, code)
			}
		}
	}
}

func TestViewersShareOneCollection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		hung := make(chan struct{})
		h := Handler(func(context.Context) *Overview { calls.Add(1); <-hung; return &Overview{} })
		view := func(wantCode int, wantCalls int32) {
			var wg sync.WaitGroup
			for range 20 {
				wg.Go(func() {
					if code := request(h, http.MethodGet, OverviewPath).Code; code != wantCode || calls.Load() != wantCalls {
						t.Errorf("status %d after %d calls, want %d after %d", code, calls.Load(), wantCode, wantCalls)
					}
				})
			}
			wg.Wait()
		}
		view(http.StatusServiceUnavailable, 1)
		view(http.StatusServiceUnavailable, 1)
		close(hung)
		view(http.StatusOK, 1)
		<-time.After(maxAge)
		view(http.StatusOK, 2)
	})
}

func TestDiagnose(t *testing.T) {
	up := Replica{Node: "n1", State: "follower", Voter: true, Votes: true}
	gone := Replica{Node: "n2", State: ReplicaUnreachable, Voter: true}
	learner := Replica{Node: "n3", State: "learner"}
	shard := func(leader string, replicas ...Replica) Overview {
		return Overview{Groups: []Group{{Name: "S1", Leader: leader, Replicas: replicas}}}
	}
	failed := Checkpoint{Number: 4, Phase: "failed", Error: "no bucket", EndedMs: 1}
	for name, c := range map[string]struct {
		Overview
		health Health
		want   string
	}{
		"move":              {shard("n1", up, learner), Healthy, ""},
		"election":          {shard("", up, up, gone), Unavailable, "No leader: S1"},
		"learner is no aid": {shard("", up, gone, learner), Unavailable, "1 of 2 voters, and a quorum is 2. Missing: n2 (unreachable)"},
		"rebuild":           {shard("n1", up, Replica{Node: "n3", State: "learner", Voter: true}), Degraded, "Missing voter on n3: S1"},
		"damage":            {shard("n1", up, Replica{Node: "n3", Damage: "bad block"}), Degraded, "on n3: S1 bad block"},
		"not ready":         {Overview{Nodes: []Node{{ID: "n1", NotReady: "disk full"}, {ID: "n2", NotReady: "disk full"}}}, Degraded, "Not ready: n1, n2 disk full"},
		"new shard":         {shard("", Replica{State: ReplicaMissing, Voter: true}), Unavailable, "A new shard starts"},
		"failed checkpoint": {Overview{Checkpoints: []Checkpoint{{Phase: "announced"}, failed}}, Degraded, "4 failed no bucket"},
		"cancelled":         {Overview{Checkpoints: []Checkpoint{{Phase: "failed", Cancelled: true, EndedMs: 1}}}, Healthy, ""},
		"lost majority":     {shard("", up, gone), Unavailable, "keelctl cluster recover --lost n2 --dry-run"},
		"warning":           {Overview{Problems: []Problem{{Warning: true, Title: "Disk almost full"}}}, Healthy, "Disk almost full"},
		"past failures":     {Overview{Checkpoints: []Checkpoint{{Phase: "completed", EndedMs: 2}, failed}}, Healthy, ""},
	} {
		c.Diagnose()
		if c.Health != c.health || !strings.Contains(fmt.Sprint(c.Problems), c.want) {
			t.Errorf("%s: %s, %v", name, c.Health, c.Problems)
		}
	}
}

func TestCommandsQuoteNames(t *testing.T) {
	got := Uninitialized("n1", "host:1", []string{"n1=[::1]:2", "o'clock=h:2"}).Problems[0].Command
	if want := `keelctl cluster init --nodes 'n1=[::1]:2,o'\''clock=h:2' --endpoints host:1`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestScriptTypesHaveTheFieldsOfTheJSON(t *testing.T) {
	raw, err := os.ReadFile("model.d.ts")
	if err != nil {
		t.Fatal(err)
	}
	var check func(reflect.Type)
	check = func(typ reflect.Type) {
		if typ.Kind() == reflect.Slice || typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		if typ.Kind() != reflect.Struct {
			return
		}
		_, body, _ := strings.Cut(string(raw), typ.Name()+" {")
		body, _, _ = strings.Cut(body, "}")
		extra := strings.Count(body, ";")
		for _, f := range reflect.VisibleFields(typ) {
			if f.Anonymous {
				continue
			}
			extra--
			if field := strings.Replace(f.Tag.Get("json"), ",omitempty", "?", 1); !strings.Contains(body, " "+field+":") {
				t.Errorf("model.d.ts lacks %s.%s", typ.Name(), field)
			}
			check(f.Type)
		}
		if extra > 0 {
			t.Errorf("model.d.ts has %d fields too many in %s", extra, typ.Name())
		}
	}
	check(reflect.TypeFor[Overview]())
}
