package flinkfmt

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// The branched states beside an application's own have its name and one of these endings.
const (
	NoticesSuffix = ".checkpoints"
	PointsSuffix  = ".resume"
)

// Label is what the label of a branch or mark says.
type Label struct {
	JobName, JobID string
	// Checkpoint is the number of a mark's checkpoint, or 0.
	Checkpoint uint64
	// Point marks a pin or the record of a resume point. The mark's id is the point's.
	Point bool
	// WithoutPoints says that the job has switched resume points off.
	WithoutPoints bool
}

// A job's name may hold anything, so the last job id counts.
var labelPattern = regexp.MustCompile(`(?s)^job (.*) ([0-9a-f]{32}), ` +
	`(?:resume point of checkpoint (\d+)|operator .*?(?:, checkpoint (\d+)|(, without resume points))?)$`)

// ParseLabel reports false for a label that is not the Flink backend's.
func ParseLabel(text string) (Label, bool) {
	m := labelPattern.FindStringSubmatch(text)
	if m == nil {
		return Label{}, false
	}
	checkpoint, _ := strconv.ParseUint(m[3]+m[4], 10, 64) // none is 0
	return Label{JobName: m[1], JobID: m[2], Checkpoint: checkpoint, Point: m[3] != "", WithoutPoints: m[5] != ""}, true
}

// Tag is how checkpoints and records refer to a job: the two halves of its id, combined by XOR.
func Tag(jobID string) uint64 {
	half := len(jobID) / 2
	upper, _ := strconv.ParseUint(jobID[:half], 16, 64) // labels and records have valid ids
	lower, _ := strconv.ParseUint(jobID[half:], 16, 64)
	return upper ^ lower
}

// Path is the argument of flink run -s that resumes from a point.
func Path(keyspace, application, jobID, point string) string {
	return "keel:/resume/" + escape(keyspace) + "/" + escape(application) + "/" + jobID + "/" + escape(point)
}

// escape leaves only characters that mean nothing to a shell, a URI or YAML.
func escape(name string) string {
	var out strings.Builder
	for _, c := range []byte(name) {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '_', c == '.':
			out.WriteByte(c)
		default:
			fmt.Fprintf(&out, "%%%02X", c)
		}
	}
	return out.String()
}
