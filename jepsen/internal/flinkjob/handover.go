package flinkjob

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// handover is what an episode leaves for the next. It is zero before the first.
type handover struct {
	Parallelism int `json:"parallelism"`
	// PointPosition is that of the newest resume point that was seen.
	PointPosition int64 `json:"point_position"`
	// Checkpoint is the folder of Flink's retained checkpoint. Only an episode that has finished leaves one.
	Checkpoint         string `json:"checkpoint"`
	CheckpointPosition int64  `json:"checkpoint_position"`
}

// hasCheckpoint is false for one of an earlier run, which Flink would claim and delete.
func (h *handover) hasCheckpoint(dir folder) bool {
	_, err := os.Stat(h.Checkpoint)
	return err == nil && filepath.Dir(filepath.Dir(h.Checkpoint)) == dir.checkpoints()
}

// retained finds the checkpoint that a cancelled job has left. Its tasks may not have heard that it is complete.
func retained(dir folder, s *submission) (id int64, path string, err error) {
	for id = s.begun; id > 0; id-- {
		path = filepath.Join(dir.checkpoints(), s.id, fmt.Sprint("chk-", id))
		if _, err := os.Stat(filepath.Join(path, "_metadata")); err == nil {
			return id, path, nil
		}
	}
	return 0, "", fmt.Errorf("job %s has left no checkpoint in %s", s.id, dir.checkpoints())
}

// removeOtherCheckpoints removes Flink's files of all jobs but one.
func removeOtherCheckpoints(dir folder, keep string) error {
	jobs, err := os.ReadDir(dir.checkpoints())
	for _, entry := range jobs {
		if entry.Name() != keep {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir.checkpoints(), entry.Name())))
		}
	}
	return unproven(err)
}
