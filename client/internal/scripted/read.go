package scripted

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/apierr"
	pb "github.com/keelstate/keelstate/api/keelstatepb"
)

// PageElements is the most that a page of a list has.
const PageElements = 4

// ReadStream implements the State service.
func (n *Node) ReadStream(s grpc.BidiStreamingServer[pb.ReadBatch, pb.ReadResults]) error {
	for {
		batch, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		out := &pb.ReadResults{}
		for _, q := range batch.GetRequests() {
			r, err := n.read(q)
			if err != nil {
				return err
			}
			out.Results = append(out.Results, r)
		}
		slices.Reverse(out.Results) // clients must go by the tags
		if err := s.Send(out); err != nil {
			return err
		}
	}
}

// Read implements the State service.
func (n *Node) Read(_ context.Context, q *pb.ReadRequest) (*pb.ReadResult, error) {
	r, err := n.read(q)
	if r.GetError() != nil {
		return nil, apierr.StatusOfDetail(r.Error).Err()
	}
	return r, err
}

func (n *Node) read(q *pb.ReadRequest) (r *pb.ReadResult, err error) {
	c := n.cluster
	c.Lock()
	defer c.Unlock()
	c.ReadRevision = q.GetMetadataRevision()
	if _, err := n.rangeLocked(q, false); err != nil {
		return &pb.ReadResult{Tag: q.GetTag(), Error: apierr.ToDetail(err)}, nil
	}
	r = &pb.ReadResult{Tag: q.GetTag(), Token: c.tokenLocked(q.GetShard())}
	if c.Read != nil {
		r.Answers, err = c.Read(q)
		return r, err
	}
	for _, query := range q.GetQueries() {
		values := c.values[string(query.GetKey())]
		a := &pb.Answer{Found: len(values) > 0}
		if query.GetKind() == pb.QueryKind_QUERY_KIND_PAGE {
			a.Elements, a.Next = page(values, query.GetCursor(), query.GetLimit())
		} else if a.Found {
			a.Value = values[len(values)-1]
		}
		r.Answers = append(r.Answers, a)
	}
	return r, nil
}

func page(list [][]byte, cursor []byte, limit uint32) (elements [][]byte, next []byte) {
	passed, _ := strconv.ParseUint(string(cursor), 10, 31) // 0 without a cursor
	from := min(int(passed), len(list))
	to := min(from+int(min(cmp.Or(limit, PageElements), PageElements)), len(list))
	if to < len(list) {
		next = fmt.Appendf(nil, "%09d", to)
	}
	return list[from:to], next
}

// Scan implements the State service for the list of one key. The first scan breaks after a page.
func (n *Node) Scan(q *pb.ScanRequest, s grpc.ServerStreamingServer[pb.ScanPage]) error {
	c := n.cluster
	c.Lock()
	scan, token, list, first := c.Scan, c.tokenLocked(q.GetShard()), c.values[string(q.GetKey())], !c.scanned
	c.scanned = true
	c.Unlock()
	if scan != nil {
		return scan(n.index, q, s)
	}
	for cursor := q.GetCursor(); ; {
		var elements [][]byte
		elements, cursor = page(list, cursor, 0)
		p := &pb.ScanPage{Token: token, Cursor: cursor}
		for _, element := range elements {
			p.Items = append(p.Items, &pb.ScanItem{Key: q.GetKey(), Entry: &pb.MapEntry{Value: element}})
		}
		if err := s.Send(p); err != nil || cursor == nil {
			return err
		}
		if first {
			return ErrCut
		}
	}
}
