package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// keyGroupsFlag is the value of --key-groups. It is zero, which means all, unless it is given.
type keyGroupsFlag keel.KeyGroups

func addKeyGroups(c *cobra.Command, to *keel.KeyGroups) {
	c.Flags().Var((*keyGroupsFlag)(to), "key-groups", "only the key groups from LO up to and not including HI, or a single one (default all)")
}

func (*keyGroupsFlag) Type() string { return "LO:HI" }

func (f *keyGroupsFlag) String() string {
	if f.Hi == 0 {
		return ""
	}
	return fmt.Sprintf("%d:%d", f.Lo, f.Hi)
}

func (f *keyGroupsFlag) Set(text string) error {
	first, second, isRange := strings.Cut(text, ":")
	lo, err := strconv.ParseUint(first, 10, 16)
	hi := lo + 1
	if isRange && err == nil {
		hi, err = strconv.ParseUint(second, 10, 16)
	}
	switch {
	case err != nil || hi > keygroup.MaxM:
		return errors.New("write one key group, or LO:HI as keelctl shard list prints them, such as 0:64")
	case lo >= hi:
		return errors.New("LO must be below HI, which is not included")
	}
	f.Lo, f.Hi = keygroup.Group(lo), keygroup.Group(hi)
	return nil
}
