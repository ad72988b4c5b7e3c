package s3

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/objectstore"
	"github.com/keelstate/keelstate/objectstore/objectstoretest"
)

func TestAnonymousUploadsCarryDigests(t *testing.T) {
	s := against(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.Method {
		case http.MethodPost:
			fmt.Fprintln(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
		case http.MethodPut:
			body, err := io.ReadAll(r.Body)
			sum := md5.Sum(body)
			if err != nil || r.Header.Get("X-Amz-Content-Sha256") != fmt.Sprintf("%x", sha256.Sum256(body)) ||
				r.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]) {
				t.Errorf("%s: headers %v, %v", r.URL, r.Header, err)
			}
			refuse(w, http.StatusBadRequest, "BadDigest")
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}, func(o *Options) { o.AccessKey, o.SecretKey, o.Anonymous = "", "", true })
	for _, body := range [][]byte{[]byte("whole"), objectstoretest.Pattern(minPartBytes + 1)} {
		if err := s.Put(t.Context(), "k", objectstore.Bytes(body)); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%d bytes: %v", len(body), err)
		}
	}
}
