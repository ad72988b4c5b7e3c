package raftgroup

import "github.com/hashicorp/raft"

// withoutFirstTerm shows a stored term of 1 as none. raft.BootstrapCluster stores that term and
// then the first entry, so a crash between them would leave a group that exists and has no
// members. Elections begin at term 2, so a replica in term 1 has promised nothing.
type withoutFirstTerm struct{ raft.StableStore }

func (s withoutFirstTerm) GetUint64(key []byte) (uint64, error) {
	n, err := s.StableStore.GetUint64(key)
	if n == 1 && string(key) == "CurrentTerm" {
		return 0, err
	}
	return n, err
}
