package main

import (
	"context"
	"slices"
	"strings"
)

// concurrent are the packages whose tests run under the race detector, as
// prefixes of the import path below the module.
var concurrent = []string{
	"api/server", "broadcast", "client", "cluster", "engine", "raftfsm", "internal/net/memnet", "internal/vfs",
	"internal/store/accel", "internal/console/activity", "internal/net/certs", "internal/net/connlimit",
	"internal/console", "cmd/internal/bulk", "snapshot", "objectstore", "internal/quota", "internal/store/gaps",
	"internal/jobs",
}

// sampled are those of them that take minutes under the race detector. There, make test-slow runs only raceSample
// and the tests with "Concurrent" in their name. The last three start goroutines in no others.
var sampled = []string{
	"client/keeltest/cluster", "engine/rocks", "broadcast/meta", "cluster/internal/rescale", "engine/state",
}

var raceSample = []string{
	// Each feature on a cluster whose shards or leaders change.
	"TestJobsFollowTheCluster", "TestACopyFromAFeedEqualsTheState", "TestEveryRecordAppliesOnceAcrossSplitsAndMerges",
	"TestBranchedStateFollowsTheCluster", "TestRescaleUnderLoad", "TestPipelineAndScansAcrossSplitsAndMerges",
	"TestNonKeyedWritesAndWatchesAreExactlyOnceThroughCrashes", "TestTTLIsChangedDuringSplitsAndMerges",
	"TestJoinDeliversEachPairOnceAcrossFailoverSplitAndMerge", "TestClientsGoOnThroughRollbacks",
	"TestCheckpointsAndCompactionsBesideARescale", "TestClientsAreToldOfARecoveryAndFindEveryKindOfState",
	"TestUserFunctionAppliesOnceUnderContentionAndLeaderKills", "TestReadsThatShareAMessageGetTheirOwnAnswers",
	"TestReplicaReadsShowEveryWriteAcrossASplit", "TestRollbackAndRestoreAcrossShardMaps",
	// Several goroutines on one store. The race detector does not see into the C++.
	"TestConformance", "TestConformanceWithStateCache", "TestTuningBesideWritesAndDrops",
	"TestHeldFamilyOutlivesItsDrop", "TestCloseFreesWhatIsOpenAndSaysSo", "TestCallsReturnWhileWritesAreSlow",
	"TestCallsReturnWhileWritesAreStopped", "TestFullDiskStopsNothingForGood", "TestWakingLeavesCheckpointsWhole",
}

// repetitions matches the subtests that repeat a test with the memory engine or another seed.
const repetitions = "./^(mem|[1-9])$"

// bulkTests are about sizes, so make test-slow spares them the race detector.
var bulkTests = []string{
	"TestFullSizeOverAFailingStore", "TestJoinSplitsLargeResultsAndRefusesOneRecordThatIsTooMuch",
	"TestRecordsAreBoundedInBytes", "TestManyPages",
}

func racePackages(ctx context.Context, r *runner) ([]string, error) {
	return r.packages(ctx, func(p string) bool {
		if r.opts.long {
			return !under(p, "tests/lint") && !under(p, "tests/ci")
		}
		return underAny(p, concurrent) && (!r.opts.plain() || p != twoEngines)
	})
}

func runRace(ctx context.Context, r *runner) tally {
	pkgs, err := racePackages(ctx, r)
	if err != nil {
		return failure("race", "go list", err.Error())
	}
	pkgs = slowestFirst(slowestFirst(pkgs, sampled[1]), sampled[0])
	if !r.opts.plain() {
		return r.goTest(ctx, "race", pkgs, "-race", "-skip", ownStageTests)
	}
	var whole, partly []string
	for _, p := range pkgs {
		if slices.ContainsFunc(sampled, func(dir string) bool { return strings.HasSuffix(p, "/"+dir) }) {
			partly = append(partly, p)
		} else {
			whole = append(whole, p)
		}
	}
	t := r.goTest(ctx, "race", whole, "-race", "-skip", ownStageTests+"|"+exactly(bulkTests))
	t.add(r.goTest(ctx, "race", partly, "-race", "-run", "Concurrent|"+exactly(raceSample), "-skip", repetitions))
	return t
}
