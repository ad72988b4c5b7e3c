// Package console is the read-only web console: its page, the document that the page
// shows, and the diagnosis of problems. The assets are served as they are, with no build step.
package console

import (
	"context"
	"embed"
	"encoding/json"
	"net/http"
	"path"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"
)

// OverviewPath is the document that the page loads every PollInterval.
const (
	OverviewPath = "/console/overview.json"
	PollInterval = 2 * time.Second
)

const (
	// maxAge is how long all viewers share one overview.
	maxAge = time.Second
	// answerTimeout bounds a request if the source hangs, as it can with the disk.
	answerTimeout = 8 * time.Second

	// Trusted Types make the browser refuse to parse any string as HTML.
	securityPolicy = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"
)

//go:embed assets
var assets embed.FS

// mediaTypes does not depend on the host's MIME tables, unlike package mime.
var mediaTypes = map[string]string{
	".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".json": "application/json", ".svg": "image/svg+xml", "": "text/plain",
}

type handler struct {
	source func(context.Context) *Overview

	flight  singleflight.Group // guards the fields below
	encoded []byte
	made    time.Time
}

// Handler serves the page at "/" and all else below "/console/". It calls source only
// on demand, and never concurrently.
func Handler(source func(context.Context) *Overview) http.Handler { return &handler{source: source} }

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/console/")
	if name == "" {
		http.Redirect(w, r, "/", http.StatusFound)
		return
	}
	if name == "/" {
		name = "index.html"
	}
	body, err := assets.ReadFile("assets/" + name)
	if err != nil && r.URL.Path != OverviewPath {
		http.NotFound(w, r)
		return
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "the console is read-only; use keelctl to change the cluster", http.StatusMethodNotAllowed)
		return
	}
	if r.URL.Path == OverviewPath {
		if body, err = h.overview(r.Context()); err != nil {
			http.Error(w, "the node could not collect the status ("+err.Error()+"); check its disk and its log", http.StatusServiceUnavailable)
			return
		}
	}
	w.Header().Set("Content-Type", mediaTypes[path.Ext(name)]+"; charset=utf-8")
	w.Header().Set("Content-Security-Policy", securityPolicy)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(body) // the viewer has left
}

func (h *handler) overview(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	select {
	case r := <-h.flight.DoChan("", h.refresh):
		body, _ := r.Val.([]byte)
		return body, r.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// refresh has a context of its own: a viewer who leaves must not make nodes look unreachable.
func (h *handler) refresh() (_ any, err error) {
	if h.encoded == nil || time.Since(h.made) >= maxAge {
		ctx, cancel := context.WithTimeout(context.Background(), answerTimeout)
		defer cancel()
		h.encoded, err = json.Marshal(h.source(ctx))
		h.made = time.Now()
	}
	return h.encoded, err
}
