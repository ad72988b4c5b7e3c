package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
)

const consistencyLevels = "linearizable, follower, stale=DURATION or token=TOKEN"

// addConsistency gives the commands that read keyed state their --consistency flag.
func addConsistency(root *cobra.Command) {
	for _, path := range []string{"value get", "list get", "map get", "map contains", "map entries", "map keys", "map values", "map is-empty",
		"reducing get", "aggregating get", "keys", "scan", "timer list", "job show"} {
		c, _, err := root.Find(strings.Fields(path))
		if err != nil {
			panic(err) // a mistake in the list above
		}
		level := c.Flags().String("consistency", "linearizable", consistencyLevels+"; all but the first may be answered by any replica")
		c.PreRunE = func(cmd *cobra.Command, _ []string) error { return usage(setConsistency(cmd, *level)) }
	}
}

func setConsistency(cmd *cobra.Command, level string) error {
	switch name, value, _ := strings.Cut(level, "="); {
	case level == "linearizable":
	case level == "follower":
		cmd.SetContext(keel.ReadFromAnyReplica(cmd.Context()))
	case name == "stale":
		d, err := time.ParseDuration(value)
		if err != nil || d < 0 {
			return fmt.Errorf("--consistency: %q is not a duration; write it like stale=5s", value)
		}
		cmd.SetContext(keel.ReadAtMostStale(cmd.Context(), d))
	case name == "token":
		token, err := keel.ParseToken(value)
		if err != nil {
			return err
		}
		cmd.SetContext(keel.ReadAtLeast(cmd.Context(), token))
	default:
		return fmt.Errorf("--consistency: %q is not %s", level, consistencyLevels)
	}
	return nil
}
