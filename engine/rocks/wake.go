package rocks

import "time"

// wakeEvery is far longer than RocksDB usually takes to link the files of a checkpoint.
const wakeEvery = 5 * time.Second

// whileWaking calls do, and meanwhile wakes the threads that wait for RocksDB's background work.
//
// A checkpoint waits there until no files are being purged. RocksDB does not wake it if the last purge
// finds nothing to delete (facebook/rocksdb#14069), and nothing else does while the writer is locked out.
func (s *Store) whileWaking(every time.Duration, do func() error) error {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-done:
				return
			case <-time.After(every):
				_ = s.wake() // the next one tries again
			}
		}
	}()
	defer func() {
		close(done)
		<-ended
	}()
	return do()
}

// wake sets an option to the value that it has. No lighter call signals that condition.
func (s *Store) wake() error {
	return s.db.SetOptions([]string{"report_bg_io_stats"}, []string{"false"})
}
