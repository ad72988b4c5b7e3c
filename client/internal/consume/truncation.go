package consume

import (
	"errors"
	"fmt"
	"slices"
)

// After an unclean election, other records take offsets that the job has passed. They have a newer leader epoch than
// those that the job has read there.

// overlap is how many offsets before its position a worker looks at. The last ones may only end transactions.
const overlap = 16

var errFurtherBack = errors.New("the search for the truncation goes further back")

// firstRead returns the offset at which the source is to begin.
func (w *worker) firstRead(p *partition) int64 {
	if !slices.ContainsFunc(p.spans, func(s *span) bool { return s.sent.Epoch != 0 }) {
		return p.polled
	}
	return min(p.polled, max(p.polled-overlap-w.further, w.extent.Partitions[p.id].Start))
}

// checkEpoch needs only the first record of each epoch.
func (w *worker) checkEpoch(p *partition, r Record) error {
	for _, s := range p.spans {
		if s.sent.Epoch != 0 && s.sent.Epoch < r.Epoch && uint64(r.Offset) < s.sent.Next {
			if p.checked == 0 && w.firstRead(p) > w.extent.Partitions[p.id].Start { // the epoch may begin earlier
				w.further = 8 * (w.further + overlap)
				return errFurtherBack
			}
			return w.truncated(p, int64(s.sent.Next), r.Offset,
				fmt.Sprintf("others replace them from offset %d on", r.Offset))
		}
	}
	p.checked = r.Epoch
	return nil
}

// truncated is not for the user's handler, because going on at the oldest record would apply some twice.
func (w *worker) truncated(p *partition, offset int64, from any, evidence string) error {
	return Fatal{&Problem{Topic: w.Topic, Partition: p.id, Offset: offset, Cause: ErrTruncated,
		Remedy: evidence + "; to go on with the state as it is, " + w.resetRemedy(p, from)}}
}
