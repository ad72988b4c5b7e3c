package cluster

// For the tests of package cluster_test.
var (
	Checkpoint = checkpoint
	RollBack   = rollBack
	Configured = newConfigured
)
