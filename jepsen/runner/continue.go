//go:build linux

package runner

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/jepsen/check"
	"github.com/keelstate/keelstate/jepsen/host"
	"github.com/keelstate/keelstate/jepsen/nemesis"
	"github.com/keelstate/keelstate/jepsen/report"
)

// earlier is the run whose cluster this one continues. It is zero if there is none.
type earlier struct {
	report.Run
	// fleet is the folder of its disks.
	fleet string
}

// inherit reads the run that Continue names, and takes from it the options that belong to the cluster.
func (o *Options) inherit() (earlier, error) {
	if o.Continue == "" {
		return earlier{}, nil
	}
	run, err := report.LoadRun(o.Continue)
	if err != nil {
		return earlier{}, usage("--continue needs the folder of a run: %v", err)
	}
	nodes := filepath.Join(o.Continue, report.NodesDir)
	fleets, _ := fs.Glob(os.DirFS(nodes), "keelj-*") // the pattern is valid
	switch {
	case run.Verdict != check.Pass || len(run.Episodes) == 0:
		err = errors.New("has not passed, so its state is unknown; continue a run that has")
	case len(fleets) != 1:
		err = errors.New("has no data; only a run with --keep-data can be continued")
	case run.Disk != string(host.DiskPlain) && run.Disk != string(host.DiskFault):
		err = errors.New("has not kept its disks; only a run with --disk plain or fault can be continued")
	case run.Net == string(host.NetNamespaces) && run.Subnet == "":
		err = errors.New("does not say which addresses it had; repeat it with this release")
	}
	if err != nil {
		return earlier{}, usage("the run in %s %v", o.Continue, err)
	}
	return earlier{*run, filepath.Join(nodes, fleets[0])}, o.takeOver(run)
}

func (o *Options) takeOver(run *report.Run) error {
	if o.Net == host.NetAuto {
		o.Net = ""
	}
	bad := []error{same("nodes", &o.Nodes, run.Nodes), same("shards", &o.Shards, run.Shards),
		same("engine", &o.Engine, cmp.Or(run.Options["engine"], "rocks")), same("net", &o.Net, host.NetMode(run.Net)),
		same("disk", &o.Disk, host.DiskKind(run.Disk))}
	next := run.Episodes[len(run.Episodes)-1].Number + 1
	if def(&o.First, next); o.First < next { // an episode's number is in its keys
		bad = append(bad, usage("--first-episode must be at least %d, after those of the continued run", next))
	}
	switch store := run.Options["store-binary"]; {
	case store == "":
	case !o.MakesCheckpoints():
		bad = append(bad, usage("the continued cluster has checkpoints; add --checkpoints"))
	case store == "none":
		o.StoreBinary = ""
	case o.StoreBinary == "":
		bad = append(bad, usage("the continued cluster has its checkpoints in %s; name it with --store-binary", store))
	}
	return errors.Join(bad...)
}

func same[T comparable](flag string, is *T, was T) error {
	if def(is, was); *is != was {
		return usage("the continued cluster has --%s %v, not %v; leave the flag out", flag, was, *is)
	}
	return nil
}

// carryOn takes over what the earlier run knew. Its victims stay the victims: their disks may still be damaged, and
// damage on other disks too could reach a majority.
func (r *run) carryOn() error {
	if r.Continue == "" {
		return nil
	}
	maps.Copy(r.report.Handovers, r.earlier.Handovers)
	r.env.SetVictims(r.earlier.Victims)
	if !slices.Equal(r.env.Victims(), r.earlier.Victims) {
		return usage("the disks of %s may be damaged, which is too many to rescale; leave out the faults that do",
			strings.Join(r.earlier.Victims, " and "))
	}
	for node, kinds := range r.earlier.Damage {
		for _, kind := range kinds {
			r.hits[node] = append(r.hits[node], nemesis.Kind(kind))
		}
	}
	if r.earlier.Options["store-binary"] != "none" {
		return nil
	}
	store := filepath.Join(report.NodesDir, storeDir)
	if err := os.CopyFS(filepath.Join(r.Dir, store), os.DirFS(filepath.Join(r.Continue, store))); err != nil {
		return fmt.Errorf("copying the checkpoints of %s: %w", r.Continue, err)
	}
	return nil
}

// texts are the hits for the report.
func (h hits) texts() map[string][]string {
	all := map[string][]string{}
	for node, kinds := range h {
		for _, kind := range kinds {
			all[node] = append(all[node], string(kind))
		}
	}
	return all
}
