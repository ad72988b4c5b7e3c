package main

import (
	"fmt"
	"strconv"
	"time"
)

func rescaleSettings() []setting {
	const same = "; give all nodes the same"
	return []setting{
		{name: "repair-after", def: "30m", set: setRepairAfter,
			usage: "rebuild a node's replicas on spare nodes once it has been unreachable for this long; 0: never" + same},
		{name: "auto-balance", def: "false", isBool: true, set: setAutoBalance,
			usage: "rebalance replicas and leaders whenever they are uneven" + same},
		{name: "auto-split-bytes", def: "0", set: setAutoSplitBytes,
			usage: "split a shard whose files are larger than this, at least 1MiB; 0: never" + same},
		{name: "auto-split-ops", def: "0", set: setAutoSplitOps,
			usage: "split a shard that serves more mutations and reads per second than this; 0: never" + same},
	}
}

func setRepairAfter(c *config, v string) (err error) {
	if c.rescale.RepairAfter, err = time.ParseDuration(v); err != nil || c.rescale.RepairAfter != 0 && c.rescale.RepairAfter < time.Second {
		return fmt.Errorf("%q is not 0 or a duration of at least 1s, like 30m", v)
	}
	return nil
}

func setAutoBalance(c *config, v string) (err error) {
	if c.rescale.Balance, err = strconv.ParseBool(v); err != nil {
		return fmt.Errorf("%q is not true or false", v)
	}
	return nil
}

func setAutoSplitBytes(c *config, v string) error {
	n, err := parseBytes(v)
	if v != "0" && (err != nil || n < 1<<20) {
		return fmt.Errorf("%q is not 0 or a size of at least 1MiB, like 8GiB", v)
	}
	c.rescale.SplitBytes = uint64(n)
	return nil
}

func setAutoSplitOps(c *config, v string) (err error) {
	if c.rescale.SplitOps, err = strconv.ParseUint(v, 10, 64); err != nil {
		return fmt.Errorf("%q is not a whole number of operations per second, like 20000", v)
	}
	return nil
}
