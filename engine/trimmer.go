package engine

import "context"

// Trimmer is implemented by stores whose files keep deleted keys until a compaction.
type Trimmer interface {
	// Trim flushes, and frees the space of the deleted keys outside [lo, hi) in all
	// families but MetaFamily. It runs beside the writer and changes nothing that can be
	// read. Keys that an open View needs stay.
	Trim(ctx context.Context, lo, hi []byte) error
}
