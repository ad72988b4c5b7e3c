package flinkjob

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// handover is what an episode leaves for the next. It is zero before the first.
type handover struct {
	Parallelism int
	// PointPosition is that of the newest resume point that was seen.
	PointPosition int64
	// Checkpoint is the folder of Flink's retained checkpoint. Only an episode that has finished leaves one.
	Checkpoint         string
	CheckpointPosition int64
}

func (h *handover) load(dir folder) error {
	text, err := os.ReadFile(dir.handover())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, h)
	}
	return unproven(err)
}

func (h *handover) save(dir folder) error {
	text, err := json.Marshal(h)
	if err == nil {
		err = os.WriteFile(dir.handover(), text, 0o644)
	}
	return unproven(err)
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
