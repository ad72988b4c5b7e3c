// Package keeltest runs a Keelstate server inside a test. It is the real node on the
// memory engine, with a TTL clock that the test controls.
//
//	server := keeltest.New(t, keeltest.Options{})
//	client := server.Client()
//	server.Advance(time.Hour)
//
// It must not know: RocksDB or anything else that needs cgo. Package keeltest/cluster
// has both engines, several nodes and faults.
//
// Concurrency: a Server is safe for concurrent use, and servers share nothing.
package keeltest
