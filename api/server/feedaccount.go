package server

import "context"

// holder is what the bytes of an answer are charged to: an account, or a feedAccount.
type holder interface {
	take(ctx context.Context, n int) error
	tryTake(n int) bool
	takeSpare(n int) bool
	add(n int)
	// most is the largest number of bytes that can be taken at once.
	most() int
}

// feedAccount holds a connection's pages of changes, due timers and broadcast state. One write
// makes such a page for every reader, also for those that froze while they waited. So these pages
// must fit into a share of the memory for answers, and the rest stays free for other reads.
type feedAccount struct {
	share account
	all   *account
}

func (f *feedAccount) take(ctx context.Context, n int) error {
	if err := f.share.take(ctx, n); err != nil {
		return err
	}
	err := f.all.take(ctx, n)
	if err != nil {
		f.share.add(-n)
	}
	return err
}

func (f *feedAccount) tryTake(n int) bool { return f.all.tryTake(n) && f.tryShare(n) }

func (f *feedAccount) takeSpare(n int) bool { return f.all.takeSpare(n) && f.tryShare(n) }

// tryShare counts bytes that were taken of all in the share too, or returns them.
func (f *feedAccount) tryShare(n int) bool {
	ok := f.share.tryTake(n)
	if !ok {
		f.all.add(-n)
	}
	return ok
}

func (f *feedAccount) add(n int) {
	f.all.add(n)
	f.share.add(n)
}

func (f *feedAccount) most() int { return f.share.most() }
