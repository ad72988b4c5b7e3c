package s3

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"maps"
	"net/http"
)

type digestKey struct{}

// withDigests makes an anonymous upload carry the digests of its body: minio-go
// sends the SHA-256 only as part of a signature. Content-MD5 is for services that
// check the SHA-256 only of signed requests.
func (s *Store) withDigests(ctx context.Context, body, sha256 []byte) context.Context {
	if !s.o.Anonymous {
		return ctx
	}
	sum := md5.Sum(body)
	return context.WithValue(ctx, digestKey{}, http.Header{
		"X-Amz-Content-Sha256": {hex.EncodeToString(sha256)},
		"Content-Md5":          {base64.StdEncoding.EncodeToString(sum[:])},
	})
}

// addDigests returns an upload with the headers that withDigests prepared.
func addDigests(r *http.Request) *http.Request {
	if digests, ok := r.Context().Value(digestKey{}).(http.Header); ok && r.Method == http.MethodPut {
		r = r.Clone(r.Context())
		maps.Copy(r.Header, digests)
	}
	return r
}
