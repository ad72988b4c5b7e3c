package s3

import (
	"net/http"

	"github.com/minio/minio-go/v7"
)

const regionHeader = "X-Amz-Bucket-Region"

// findRegion handles a denied GetBucketLocation, after which minio-go would assume
// us-east-1. S3 names a bucket's region in its answer to any HEAD of the bucket,
// even an unsigned one, and minio-go takes the region from the same header.
func (w watched) findRegion(r *http.Request, denied *http.Response) {
	if denied.StatusCode != http.StatusForbidden || !r.URL.Query().Has("location") || denied.Header.Get(regionHeader) != "" {
		return
	}
	head := r.Clone(r.Context())
	head.Method, head.Header, head.URL.RawQuery = http.MethodHead, http.Header{}, ""
	if response, err := w.base.RoundTrip(head); err == nil {
		_ = response.Body.Close() // it is empty
		denied.Header.Set(regionHeader, response.Header.Get(regionHeader))
	}
	w.regionGuessed.Store(denied.Header.Get(regionHeader) == "")
}

// regionHint is the remedy for a refusal that a wrong region explains, else empty.
func (s *Store) regionHint(r minio.ErrorResponse) string {
	wrong := r.StatusCode == http.StatusMovedPermanently || r.Code == minio.AuthorizationHeaderMalformed ||
		r.Code == minio.InvalidRegion || r.Code == "IllegalLocationConstraintException"
	// The answer to a HEAD has only a status.
	possible := r.StatusCode == http.StatusBadRequest || r.StatusCode == http.StatusForbidden
	switch {
	case r.Region != "" && r.Region != s.o.Region && (wrong || possible && s.o.Region != ""):
		return "the bucket is in region " + r.Region + ": set --object-store-region " + r.Region
	case s.regionGuessed.Load() && (wrong || possible):
		return "the request for the bucket's region was denied: check the credentials, and allow s3:GetBucketLocation or set --object-store-region"
	case wrong:
		return "set --object-store-region to the region of bucket " + s.o.Bucket
	}
	return ""
}
