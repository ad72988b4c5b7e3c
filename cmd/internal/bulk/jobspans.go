package bulk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

// spanHeading is what an export keeps of a span. Without its offsets, an imported consumer would count twice.
type spanHeading struct {
	Lo     keygroup.Group `json:"lo"`
	Hi     keygroup.Group `json:"hi"`
	Offset uint64         `json:"offset,string"`
	// WatermarkMs is 0 if there is none.
	WatermarkMs int64  `json:"watermarkMs,omitempty"`
	Source      string `json:"source,omitempty"`
	Epoch       uint64 `json:"epoch,omitempty"`
}

// spanHeadings has a job's spans by partition. Neighbours differ.
type spanHeadings map[string][]spanHeading

func spanHeadingsOf(spans []keel.Span) spanHeadings {
	out := spanHeadings{}
	for _, s := range spans {
		h := spanHeading{s.KeyGroups.Lo, s.KeyGroups.Hi, s.Offset, max(s.Watermark.UnixMilli(), 0), s.Source, s.Epoch}
		if before := out[s.Name]; len(before) > 0 {
			if last := &before[len(before)-1]; last.Offset == h.Offset && last.Source == h.Source {
				last.Hi, last.WatermarkMs = h.Hi, min(last.WatermarkMs, h.WatermarkMs)
				last.Epoch = max(last.Epoch, h.Epoch)
				continue
			}
		}
		out[s.Name] = append(out[s.Name], h)
	}
	return out
}

func (hs spanHeadings) valid(keyGroups int) bool {
	for name, spans := range hs {
		var end keygroup.Group
		for _, h := range spans {
			s := owner.Span{Partition: name, Lo: uint32(h.Lo), Hi: uint32(h.Hi), Next: h.Offset,
				Watermark: uint64(h.WatermarkMs) + 1, Source: h.Source}
			if h.Lo != end || s.Validate(keyGroups) != nil {
				return false
			}
			end = h.Hi
		}
		if int(end) != keyGroups {
			return false
		}
	}
	return true
}

func (c live) Spans(ctx context.Context, d keel.Declaration) ([]keel.Span, error) {
	job, err := keel.OpenJob(ctx, c.Keyspace(d.Keyspace, d.KeyType), d.Name)
	if err != nil {
		return nil, err
	}
	return job.Spans(ctx)
}

func (p pinned) Spans(ctx context.Context, d keel.Declaration) ([]keel.Span, error) {
	spans, err := p.live.Spans(ctx, d)
	return spans, p.check(ctx, err)
}

// readSpans returns the spans of the jobs that have any, by the id of their state.
func (ex *Exporter) readSpans(ctx context.Context) (map[uint32][]keel.Span, error) {
	out := map[uint32][]keel.Span{}
	for _, d := range ex.jobs {
		ctx, cancel := step(ctx, ex.Patience)
		spans, err := ex.Source.Spans(ctx, d)
		if cancel(); err != nil {
			return nil, fmt.Errorf("exporting %s/%s: %w", d.Keyspace, d.Name, err)
		}
		if len(spans) > 0 {
			out[d.ID] = spans
		}
	}
	return out, nil
}

// fitSpans is fit for spans.
func (j *pendingJob) fitSpans(keyGroups int) error {
	for name, spans := range j.Spans {
		if len(spans) == 1 {
			spans[0].Hi = keygroup.Group(keyGroups)
		} else if keyGroups != j.KeyGroups {
			return conflict(j.String(), fmt.Sprintf("the offsets of %.100q differ among the %d key groups of its "+
				"source, and this cluster has %d; import into a cluster with %[2]d, or stop the workers in an orderly "+
				"way and export again", name, j.KeyGroups, keyGroups))
		}
	}
	return nil
}

// checkSpans refuses a target in which a consumer has read other records than the input's.
func (j *pendingJob) checkSpans(ctx context.Context, c *keel.Client) error {
	if t, err := c.Topology(ctx); err != nil {
		return err
	} else if len(j.Spans) > 0 && t.GetClusterVersion() < 5 {
		return conflict(j.String(), "the offsets of a consumer need cluster version 5; upgrade this cluster first")
	}
	have, err := live{c}.Spans(ctx, keel.Declaration{Keyspace: j.Keyspace, Name: j.Name, KeyType: j.KeyType})
	if errors.Is(err, keel.ErrUndeclared) {
		return nil
	}
	for _, s := range have {
		if s.Offset != 0 && !slices.ContainsFunc(j.Spans[s.Name], func(h spanHeading) bool {
			return h.Lo <= s.KeyGroups.Lo && s.KeyGroups.Lo < h.Hi && h.Offset == s.Offset
		}) {
			return conflict(j.String(), fmt.Sprintf("the job has another offset in %.100q, so it has run here; import "+
				"into another keyspace, or first drop the job and its states with keelctl state drop", s.Name))
		}
	}
	return err
}

func (im *Importer) writeSpans(ctx context.Context, j *pendingJob) error {
	if im.DryRun || len(j.Spans) == 0 {
		return nil
	}
	ctx, cancel := step(ctx, im.Patience)
	defer cancel()
	job, err := keel.OpenJob(ctx, im.Client.Keyspace(j.Keyspace, j.KeyType), j.Name)
	if err == nil {
		err = j.began.Check(ctx, j.checkSpans(ctx, im.Client), importRolledBack)
	}
	for name, headings := range j.Spans {
		spans := make([]keel.Span, len(headings))
		for i, h := range headings {
			spans[i].KeyGroups = keel.KeyGroups{Lo: h.Lo, Hi: h.Hi}
			spans[i].Offset, spans[i].Source, spans[i].Epoch = h.Offset, h.Source, h.Epoch
			if h.WatermarkMs > 0 {
				spans[i].Watermark = time.UnixMilli(h.WatermarkMs)
			}
		}
		if err == nil {
			err = im.wrote(job.ReplaceSpans(ctx, name, spans...))
		}
	}
	return err
}
