package keel_test

import (
	"context"
	"log"
	"os"
	"slices"
	"sync"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// exampleClient returns a client of the cluster that the examples share.
var exampleClient = sync.OnceValue(func() *keel.Client {
	return cluster.New(&examples, cluster.Options{Nodes: 1}).Client()
})

var examples exampleHost

// exampleHost stands in for the testing.TB that examples do not have.
type exampleHost struct {
	testing.TB
	cleanups []func()
}

func (*exampleHost) Helper()                           {}
func (*exampleHost) Log(...any)                        {}
func (*exampleHost) Logf(string, ...any)               {}
func (*exampleHost) Failed() bool                      { return false }
func (*exampleHost) Context() context.Context          { return context.Background() }
func (*exampleHost) Fatal(args ...any)                 { log.Panic(args...) }
func (*exampleHost) Fatalf(format string, args ...any) { log.Panicf(format, args...) }
func (*exampleHost) Errorf(format string, args ...any) { log.Panicf(format, args...) }
func (h *exampleHost) Cleanup(f func())                { h.cleanups = append(h.cleanups, f) }

func (h *exampleHost) TempDir() string {
	dir, err := os.MkdirTemp("", "keel-example")
	if err != nil {
		h.Fatal(err)
	}
	h.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// withExamples stops the shared cluster before the check for leaked goroutines.
type withExamples struct{ *testing.M }

func (m withExamples) Run() int {
	code := m.M.Run()
	for _, f := range slices.Backward(examples.cleanups) {
		f()
	}
	return code
}
