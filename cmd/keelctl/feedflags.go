package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	keel "github.com/keelstate/keelstate/client"
)

const feedColumns = "feed feedAgeMs feedBytes"

// feedFlags are the options of state declare for the change feed.
type feedFlags struct {
	on, remove bool
	age, size  string
}

func (o *feedFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&o.on, "feed", false, "keep a change feed for keelctl watch; an existing feed keeps its retention")
	f.StringVar(&o.age, "feed-age", "", "keep a feed, and its changes for this long, such as 12h or 7d (24h for a new feed)")
	f.StringVar(&o.size, "feed-bytes", "", "keep a feed, of at most this size over all shards, such as 512MiB (1GiB for a new feed)")
	f.BoolVar(&o.remove, "no-feed", false, "switch the feed off and delete its changes; its cursors expire")
	for _, other := range []string{"feed", "feed-age", "feed-bytes"} {
		c.MarkFlagsMutuallyExclusive("no-feed", other)
	}
}

// parse returns the feed of the command line, or nil. What is not given is zero.
func (o *feedFlags) parse(flags *pflag.FlagSet) (_ *keel.Feed, err error) {
	var f keel.Feed
	if flags.Changed("feed") && !o.on {
		return nil, errors.New("--feed: it takes no false; --no-feed switches a feed off")
	}
	if flags.Changed("feed-age") {
		if f.MaxAge, err = parseTTL(o.age); err != nil {
			return nil, fmt.Errorf("--feed-age %q: use a duration from 1s to 100 years with its unit, such as 12h or 7d", o.age)
		}
	}
	if flags.Changed("feed-bytes") {
		if f.MaxBytes = parseSize(o.size); f.MaxBytes == 0 {
			return nil, fmt.Errorf("--feed-bytes %q: use a whole number of bytes, KiB, MiB, GiB or TiB, from 1MiB", o.size)
		}
	}
	if !o.on && f == (keel.Feed{}) {
		return nil, nil
	}
	return &f, nil
}

func feedFields(f *keel.Feed) record {
	var age, size any
	if f != nil {
		age, size = f.MaxAge.Milliseconds(), f.MaxBytes
	}
	return record{{Name: "feed", Value: f != nil}, {Name: "feedAgeMs", Value: age, Wide: true}, {Name: "feedBytes", Value: size, Wide: true}}
}
