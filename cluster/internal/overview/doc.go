// Package overview collects what the web console shows of a cluster: its nodes and groups from a
// survey, and the activity and the sizes of states from calls of its own. It writes nothing and
// needs no quorum.
//
// It must not know package cluster or HTTP.
//
// Concurrency: a Builder is safe for concurrent use. Overviews that are built at the same time
// wait for each other's calls.
package overview
