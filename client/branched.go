package keel

import (
	"context"
	"iter"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// Branched is a state in which each key and namespace is a partition: an ordered map of bytes
// with writable versions (branches) and read-only ones (marks). See docs/branched-state.md.
//
// The caller chooses the ids of branches and marks: up to 128 printable ASCII characters without
// spaces, never used twice. One id may be used in many partitions.
type Branched struct{ h handle }

// DeclareBranched declares a branched state, or opens it if it exists.
func DeclareBranched(ctx context.Context, k *Keyspace, name string) (*Branched, error) {
	h, err := k.declare(ctx, Declaration{Name: name, Kind: KindBranched, ValueType: keygroup.Bytes}, Bytes)
	if err != nil {
		return nil, err
	}
	return &Branched{*h}, nil
}

// OpenBranched opens a branched state that exists.
func OpenBranched(ctx context.Context, k *Keyspace, name string) (*Branched, error) {
	h, err := k.open(ctx, Declaration{Name: name, Kind: KindBranched, ValueType: keygroup.Bytes}, Bytes)
	if err != nil {
		return nil, err
	}
	return &Branched{*h}, nil
}

// Declaration is the state's declaration.
func (b *Branched) Declaration() Declaration { return b.h.decl }

// In returns the handle for a namespace. The empty one is not the void one.
func (b *Branched) In(namespace string) *Branched { return &Branched{*b.h.in([]byte(namespace))} }

// Row is a key of a partition and its value.
type Row struct {
	Key, Value []byte
	// Absent deletes the key in a write, and says that it has no value in the answer of Get.
	Absent bool
}

func (b *Branched) call(key any, op keelstatepb.MutationOp, call *keelstatepb.BranchCall) Mutation {
	m := b.h.mutation(key, op, nil)
	m.pb.Branch = call
	m.bytes += 16 + len(call.GetBranch()) + len(call.GetMark()) + len(call.GetLabel()) + len(call.GetOrigin())
	return m
}

// OpenOp creates a branch with the contents of a mark, or an empty one if fromMark is empty.
// The branch belongs to the client's session and closes with it.
func (b *Branched) OpenOp(key any, branch, fromMark, label string) Mutation {
	return b.call(key, keelstatepb.MutationOp_MUTATION_OP_BRANCH_OPEN, &keelstatepb.BranchCall{Branch: branch, Mark: fromMark, Label: label})
}

// WriteOp puts and deletes rows on a branch, in order. Do not change them until it is committed.
func (b *Branched) WriteOp(key any, branch string, rows ...Row) Mutation {
	m := b.call(key, keelstatepb.MutationOp_MUTATION_OP_BRANCH_WRITE, &keelstatepb.BranchCall{Branch: branch})
	for _, r := range rows {
		m.pb.Entries = append(m.pb.Entries, &keelstatepb.MapEntry{UserKey: r.Key, Value: r.Value, Null: r.Absent})
		m.bytes += len(r.Key) + len(r.Value)
	}
	return m
}

// MarkOp creates a mark of what a branch holds. writes is the number of rows written to the
// partition since the branch was opened. If the branch has had another number, the result is
// ErrPrecondition, so a mark never lacks a write that was refused.
func (b *Branched) MarkOp(key any, branch, mark, label string, writes uint64) Mutation {
	return b.call(key, keelstatepb.MutationOp_MUTATION_OP_BRANCH_MARK, &keelstatepb.BranchCall{Branch: branch, Mark: mark, Label: label, Writes: writes})
}

// CopyOp creates a mark with the contents of another one, which can then be released without it.
// It needs cluster version 5.
func (b *Branched) CopyOp(key any, fromMark, mark, label string) Mutation {
	call := &keelstatepb.BranchCall{Origin: fromMark, Mark: mark, Label: label}
	return b.call(key, keelstatepb.MutationOp_MUTATION_OP_BRANCH_COPY, call)
}

// ReleaseOp removes a mark, if it exists. Branches that were opened from it keep their contents.
func (b *Branched) ReleaseOp(key any, mark string) Mutation {
	return b.call(key, keelstatepb.MutationOp_MUTATION_OP_BRANCH_RELEASE, &keelstatepb.BranchCall{Mark: mark})
}

// CloseOp removes a branch, if it exists. Its marks stay.
func (b *Branched) CloseOp(key any, branch string) Mutation {
	return b.call(key, keelstatepb.MutationOp_MUTATION_OP_BRANCH_CLOSE, &keelstatepb.BranchCall{Branch: branch})
}

// Contents reads a branch or a mark of one partition. If that is gone, the error is ErrNotFound.
type Contents struct {
	h            *handle
	cell         cell
	branch, mark string
}

// Branch returns the contents of a branch; nothing is sent.
func (b *Branched) Branch(key any, branch string) *Contents {
	return &Contents{h: &b.h, cell: b.h.cell(key), branch: branch}
}

// Mark returns the contents of a mark; nothing is sent.
func (b *Branched) Mark(key any, mark string) *Contents {
	return &Contents{h: &b.h, cell: b.h.cell(key), mark: mark}
}

func (c *Contents) ask(ctx context.Context, kind keelstatepb.QueryKind, what *keelstatepb.BranchQuery) (*keelstatepb.Answer, error) {
	q := c.h.query(&c.cell, kind)
	q.Branch, what.Branch, what.Mark = what, c.branch, c.mark
	a, _, err := c.h.client.ask(ctx, &c.cell, q)
	return a, err
}

// Get returns one row per key. Many keys or large values take several requests, each from an
// instant of its own.
func (c *Contents) Get(ctx context.Context, keys ...[]byte) ([]Row, error) {
	rows := make([]Row, 0, len(keys))
	for len(keys) > 0 {
		n := 0
		for size := 0; n < min(len(keys), maxReadQueries) && size < chunkBytes; n++ {
			size += len(keys[n])
		}
		a, err := c.ask(ctx, keelstatepb.QueryKind_QUERY_KIND_BRANCH_GET, &keelstatepb.BranchQuery{Keys: keys[:n]})
		if err != nil {
			return nil, err
		}
		if len(a.GetEntries()) == 0 || len(a.GetEntries()) > n {
			return nil, newError(ErrInternal, OutcomeNotApplied, "the node answered another number of keys")
		}
		for i, e := range a.GetEntries() {
			rows = append(rows, Row{Key: keys[i], Value: e.GetValue(), Absent: e.GetNull()})
		}
		keys = keys[len(a.GetEntries()):]
	}
	return rows, nil
}

// Range iterates over the rows from a key on, in byte order. end is exclusive; nil means no end.
// Each page of a branch is from an instant of its own. After an error the loop ends.
func (c *Contents) Range(ctx context.Context, from, end []byte) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		for from := from; ; {
			a, err := c.ask(ctx, keelstatepb.QueryKind_QUERY_KIND_BRANCH_RANGE, &keelstatepb.BranchQuery{Start: from, End: end})
			if err != nil {
				yield(Row{}, err)
				return
			}
			for _, e := range a.GetEntries() {
				if !yield(Row{Key: e.GetUserKey(), Value: e.GetValue()}, nil) {
					return
				}
			}
			if from = a.GetNext(); len(from) == 0 {
				return
			}
		}
	}
}

// Holder is an open branch or a mark of one partition.
type Holder struct {
	KeyItem
	ID      string
	IsMark  bool
	Label   string
	Created time.Time
	// Writes counts the rows written to the branch, up to the mark.
	Writes uint64
	// Session owns a branch; it is 0 for a mark.
	Session uint64
	// Ancestry is the number of ranges of versions that a read checks.
	Ancestry int
}

// Holders lists the branches and marks of all partitions, in all namespaces. Each shard is seen
// at an instant of its own. After an error the loop ends.
func (b *Branched) Holders(ctx context.Context) iter.Seq2[Holder, error] {
	return func(yield func(Holder, error) bool) {
		c := b.h.client
		ctx, cancel := c.bounded(ctx)
		defer cancel()
		if err := c.Ready(ctx); err != nil {
			yield(Holder{}, harmless(err))
			return
		}
		req := &keelstatepb.ScanRequest{State: b.h.decl.ID, Holders: true}
		for pb, err := range c.scanGroups(ctx, req, keygroup.FullRange(c.topo.Load().table.M())) {
			var it ScanItem
			if err == nil {
				it, err = b.h.item(pb, base.GroupID(req.Shard), true)
			}
			h := pb.GetHolder()
			if !yield(Holder{KeyItem: it.KeyItem, ID: h.GetId(), IsMark: h.GetMark(), Label: h.GetLabel(), Created: time.UnixMilli(int64(h.GetCreatedMs())),
				Writes: h.GetWrites(), Session: h.GetSession(), Ancestry: int(h.GetAncestry())}, err) || err != nil {
				return
			}
		}
	}
}
