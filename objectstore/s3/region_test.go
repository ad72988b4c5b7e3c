package s3

import (
	"net/http"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/objectstore"
)

// regional is a bucket in eu-west-2 whose policy lacks s3:GetBucketLocation.
func regional(namesRegion bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Query().Has("location"):
			refuse(w, http.StatusForbidden, "AccessDenied")
		case strings.Contains(r.Header.Get("Authorization"), "/eu-west-2/"):
		case namesRegion:
			w.Header().Set("X-Amz-Bucket-Region", "eu-west-2")
			refuse(w, http.StatusMovedPermanently, "PermanentRedirect")
		default:
			refuse(w, http.StatusBadRequest, "AuthorizationHeaderMalformed")
		}
	}
}

func TestRegionWithoutPermissionToAskForIt(t *testing.T) {
	unset := func(o *Options) { o.Region = "" }
	must(t, against(t, regional(true), unset).Put(t.Context(), "k", objectstore.Bytes([]byte("v"))))
	for hint, s := range map[string]*Store{
		"s3:GetBucketLocation":            against(t, regional(false), unset),
		"--object-store-region eu-west-2": against(t, regional(true)),
	} {
		for op, err := range every(s) {
			if !hinted(err, hint) {
				t.Errorf("%s: got %v, want the hint %q", op, err, hint)
			}
		}
	}
}
