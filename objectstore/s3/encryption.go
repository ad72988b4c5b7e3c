package s3

import (
	"strings"

	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/keelstate/keelstate/internal/base"
)

// Encryption is the server-side encryption that uploads ask for. Empty leaves it to the bucket.
type Encryption string

// The kinds of encryption.
const (
	// EncryptS3 uses keys that the service manages.
	EncryptS3 Encryption = "sse-s3"
	// EncryptKMS uses Options.KMSKey, or the service's default key in its key management service.
	EncryptKMS Encryption = "sse-kms"
)

// serverSide is nil without encryption.
func (o *Options) serverSide() (encrypt.ServerSide, error) {
	switch {
	case strings.ContainsFunc(o.KMSKey, func(r rune) bool { return r <= ' ' || r > '~' }):
		return nil, base.Invalid("KMS key", "an id, alias or ARN, in ASCII without spaces")
	case o.Encryption == EncryptKMS:
		return encrypt.NewSSEKMS(o.KMSKey, nil)
	case o.KMSKey != "":
		return nil, base.Invalid("KMS key", "none unless the encryption is sse-kms")
	case o.Encryption == EncryptS3:
		return encrypt.NewSSE(), nil
	case o.Encryption == "":
		return nil, nil
	}
	return nil, base.Invalid("encryption", "sse-s3, sse-kms or none")
}
