package disk

import "github.com/keelstate/keelstate/raftfsm"

// Adds says whether a request is more than a removal. A cap on stored bytes admits the
// same removals as a full disk.
func Adds(req *raftfsm.Request) bool { return adds(req) }
