package handover

import (
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/engine"
)

// contentBatchBytes bounds the memory of CopyContent.
const contentBatchBytes = 4 << 20

// CopyContent makes a durable store in dir with what from holds at this instant. Unlike a checkpoint,
// it only reads, and needs nothing of from's directory.
func CopyContent(from engine.Store, driver engine.Driver, dir string) (err error) {
	view, err := from.NewView()
	if err != nil {
		return err
	}
	defer view.Close()
	families := from.Families()
	to, err := driver.Open(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	for id, options := range families {
		if err := to.EnsureFamily(id, options); err != nil {
			return err
		}
		if err := copyEntries(view, to, id); err != nil {
			return fmt.Errorf("copying family %d: %w", id, err)
		}
	}
	return to.Flush()
}

func copyEntries(from engine.Reader, to engine.Store, id engine.FamilyID) error {
	it := from.Scan(id, nil, nil, engine.ScanOptions{Once: true, Whole: true})
	defer it.Close()
	var batch engine.Batch
	for it.Next() {
		if batch.Put(id, it.Key(), it.Value()); len(batch.Bytes()) < contentBatchBytes {
			continue
		}
		if err := to.Write(&batch); err != nil {
			return err
		}
		batch.Reset()
	}
	if err := it.Err(); err != nil {
		return err
	}
	return to.Write(&batch)
}
