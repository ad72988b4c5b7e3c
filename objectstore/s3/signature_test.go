package s3

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/keelstate/keelstate/objectstore"
	"github.com/keelstate/keelstate/objectstore/objectstoretest"
)

// A streaming signature would bring back the data race that signWholeBody describes.
func TestUploadsWithoutTLSSignTheDigestOfTheWholeBody(t *testing.T) {
	var uploads atomic.Int32
	s := against(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.Method {
		case http.MethodPost:
			fmt.Fprintln(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
		case http.MethodPut:
			uploads.Add(1)
			body, err := io.ReadAll(r.Body)
			got := r.Header.Get("X-Amz-Content-Sha256")
			if err != nil || got != fmt.Sprintf("%x", sha256.Sum256(body)) {
				t.Errorf("%s: the signed digest is %s, %v", r.URL, got, err)
			}
			refuse(w, http.StatusBadRequest, "BadDigest")
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	})
	for i, body := range [][]byte{nil, []byte("whole"), objectstoretest.Pattern(minPartBytes + 1)} {
		if err := s.Put(t.Context(), "k", objectstore.Bytes(body)); err == nil || int(uploads.Load()) != i+1 {
			t.Errorf("%d bytes: %v after %d uploads", len(body), err, uploads.Load())
		}
	}
}
