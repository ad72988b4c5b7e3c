package main

import (
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/buildinfo"
)

// The version command, --version, gossip and the node's status all report
// cluster.Version. A value set with the linker's -X flag is kept.
func init() {
	if cluster.Version == "dev" {
		cluster.Version = buildinfo.Version()
	}
}
