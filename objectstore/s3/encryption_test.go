package s3

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/objectstore"
	"github.com/keelstate/keelstate/objectstore/objectstoretest"
)

// encryptedBucket demands the headers of a new object, and refuses them in every other request.
func encryptedBucket(want [2]string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		const header = "X-Amz-Server-Side-Encryption"
		got, query := [2]string{r.Header.Get(header), r.Header.Get(header + "-Aws-Kms-Key-Id")}, r.URL.Query()
		creates := query.Has("uploads") || r.Method == http.MethodPut && !query.Has("uploadId")
		w.Header().Set("ETag", `"tag"`)
		switch {
		case creates && got != want:
			refuse(w, http.StatusForbidden, "AccessDenied")
		case !creates && got != [2]string{}:
			refuse(w, http.StatusBadRequest, "InvalidArgument")
		case r.Method == http.MethodHead:
			w.WriteHeader(http.StatusServiceUnavailable)
		case query.Has("uploads"):
			_, _ = fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId>",
				"</InitiateMultipartUploadResult>")
		case r.Method == http.MethodPost:
			refuse(w, http.StatusPreconditionFailed, "PreconditionFailed") // only a whole upload gets here
		}
	}
}

func TestUploadsAskForEncryption(t *testing.T) {
	for _, c := range []struct {
		kind    Encryption
		headers [2]string
	}{
		{"", [2]string{}},
		{EncryptS3, [2]string{"AES256"}},
		{EncryptKMS, [2]string{"aws:kms"}},
		{EncryptKMS, [2]string{"aws:kms", "alias/state"}},
	} {
		s := against(t, encryptedBucket(c.headers), func(o *Options) { o.Encryption, o.KMSKey = c.kind, c.headers[1] })
		if err := s.Put(t.Context(), "k", objectstore.Bytes([]byte("v"))); err != nil {
			t.Errorf("%v: %v", c, err)
		}
		err := s.Put(t.Context(), "k", objectstore.Bytes(objectstoretest.Pattern(minPartBytes+1)))
		if !errors.Is(err, base.ErrConflict) {
			t.Errorf("%v, in parts: %v", c, err)
		}
	}
	err := against(t, encryptedBucket([2]string{"AES256"})).Put(t.Context(), "k", objectstore.Bytes([]byte("v")))
	if !hinted(err, "--object-store-encryption") {
		t.Errorf("without the setting: %v", err)
	}
}

func TestBadEncryptionIsRefused(t *testing.T) {
	for _, o := range []Options{
		{Encryption: "aes"}, {KMSKey: "k"}, {Encryption: EncryptS3, KMSKey: "k"},
		{Encryption: EncryptKMS, KMSKey: "k\n"},
	} {
		o.Bucket, o.Endpoint = "bucket", "127.0.0.1:1"
		if _, err := Open(o); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("%q with %q: %v", o.Encryption, o.KMSKey, err)
		}
	}
}
