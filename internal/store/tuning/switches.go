package tuning

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/internal/base"
)

// The names of the switches.
const (
	Cache       = "cache"
	Memtable    = "memtable"
	Filter      = "filter"
	Merge       = "merge"
	Compression = "compression"
)

// The values of the switches. They are stored in the metadata.
const (
	Auto     = "auto"
	On       = "on"
	Off      = "off"
	Hash     = "hash"
	SkipList = "skiplist"
	Key      = "key"
	Prefix   = "prefix"
	Upper    = "upper"
	LZ4      = "lz4"
	Zstd     = "zstd"
)

// Switches are the settings of one state. An empty field means Auto.
type Switches struct {
	Cache       string `json:"cache,omitempty"`
	Memtable    string `json:"memtable,omitempty"`
	Filter      string `json:"filter,omitempty"`
	Merge       string `json:"merge,omitempty"`
	Compression string `json:"compression,omitempty"`
	// Bulk says that rows arrive in large sorted writes, and are seldom read. It follows from the
	// state's kind, and is no switch.
	Bulk bool `json:"-"`
}

// Definition describes one switch.
type Definition struct {
	Name, Help string
	Values     []string
	// kinds lists the state kinds for the values that do not fit all of them.
	kinds map[string][]string
	field func(*Switches) *string
}

// Definitions lists all switches.
var Definitions = []Definition{
	{Cache, "write-back state cache", []string{Auto, On, Off},
		map[string][]string{On: {"value", "map", "reducing", "aggregating"}}, func(s *Switches) *string { return &s.Cache }},
	{Memtable, "memtable structure", []string{Auto, Hash, SkipList},
		map[string][]string{Hash: {"value", "reducing", "aggregating"}}, func(s *Switches) *string { return &s.Memtable }},
	{Filter, "Bloom filters of new files", []string{Auto, Key, Prefix, Upper, Off},
		map[string][]string{Prefix: {"list", "map"}}, func(s *Switches) *string { return &s.Filter }},
	{Merge, "merge operands in place of read-modify-write", []string{Auto, Off},
		map[string][]string{Off: {"reducing", "aggregating"}}, func(s *Switches) *string { return &s.Merge }},
	{Compression, "compression of new files", []string{Auto, LZ4, Zstd, Off},
		nil, func(s *Switches) *string { return &s.Compression }},
}

// Set changes one switch of a state of the given kind, or returns base.ErrInvalid.
func (s *Switches) Set(kind, name, value string) error {
	var names []string
	for _, d := range Definitions {
		if names = append(names, d.Name); d.Name != name {
			continue
		}
		if !slices.Contains(d.Values, value) {
			return base.Invalid(name, fmt.Sprintf("unknown value %.40q; use one of: %s", value, strings.Join(d.Values, ", ")))
		}
		if kinds := d.kinds[value]; kinds != nil && !slices.Contains(kinds, kind) {
			return base.Invalid(name, fmt.Sprintf("%s=%s does not fit a state of kind %s; it is for: %s", name, value, kind, strings.Join(kinds, ", ")))
		}
		if value == Auto {
			value = ""
		}
		*d.field(s) = value
		return nil
	}
	return base.Invalid("switches", fmt.Sprintf("unknown switch %.40q; use one of: %s", name, strings.Join(names, ", ")))
}

// Map returns the value of every switch by its name.
func (s *Switches) Map() map[string]string {
	m := map[string]string{}
	for _, d := range Definitions {
		m[d.Name] = cmp.Or(*d.field(s), Auto)
	}
	return m
}

// Choice is what a replica uses for one switch, and why.
type Choice struct {
	Active string `json:"active"`
	Reason string `json:"reason"`
}

// Unless returns c, or the setting if the user made one.
func (c Choice) Unless(setting string) Choice {
	if setting == "" {
		return c
	}
	return Choice{setting, "set explicitly"}
}
