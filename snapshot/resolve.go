package snapshot

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/objectstore"
)

// ResolveName is ParseName for what an operator types: a name in the store, or a
// URI below storeURI, plain or percent-encoded. Some names have two readings:
// "backups/2024" is a folder or CLUSTER/NUMBER, and "%20" is itself or a space. Then
// a folder that holds a `_metadata` wins. store may be nil.
func ResolveName(ctx context.Context, store objectstore.Store, storeURI, name string) (key string, err error) {
	names := namesInStore(storeURI, name)
	if len(names) == 0 {
		return "", base.Invalid("restore", fmt.Sprintf("%.200q is not in the nodes' object store, %s/; start every node with the store in which it lies, or name it as CLUSTER/NUMBER",
			name, strings.TrimSuffix(storeURI, "/")))
	}
	key, err = ParseName(names[0])
	first, _, _ := strings.Cut(names[0], "/")
	if cluster, number, ok := ParseMetadataKey(key); ok && store != nil && isClusterID(first) && key != metadataIn(names[0]) {
		// CLUSTER/NUMBER: checkpoints and savepoints share one sequence of numbers.
		if _, statErr := store.Stat(ctx, SavepointKey(cluster, number)); statErr == nil {
			return SavepointKey(cluster, number), nil
		}
	}
	if store == nil || len(names) == 1 && err == nil && (key == metadataIn(names[0]) || isClusterID(first)) {
		return key, err
	}
	for _, folder := range names {
		// A store that fails is reported by whoever reads the key.
		if _, statErr := store.Stat(ctx, metadataIn(folder)); statErr == nil {
			return metadataIn(folder), nil
		}
	}
	if names[0] == "" && name != "" {
		return "", base.Invalid("restore", fmt.Sprintf("%.200q is the object store itself and names no checkpoint; "+
			"add /CLUSTER/latest or /CLUSTER/NUMBER, where CLUSTER is a folder in it", name))
	}
	return key, err
}

// namesInStore lists the readings of a name relative to the store, literal first.
func namesInStore(storeURI, name string) []string {
	if !strings.Contains(name, "://") {
		return spellings(name)
	}
	var names []string
	for _, uri := range spellings(name) {
		for _, root := range spellings(strings.TrimSuffix(storeURI, "/")) {
			if rest, ok := strings.CutPrefix(uri, root+"/"); ok {
				names = append(names, rest)
			} else if uri == root {
				names = append(names, "")
			}
		}
	}
	return slices.Compact(names)
}

func spellings(text string) []string {
	if decoded, err := url.PathUnescape(text); err == nil && decoded != text {
		return []string{text, decoded}
	}
	return []string{text}
}

// metadataIn is the key of the `_metadata` that a folder or a key names literally.
func metadataIn(name string) string {
	switch {
	case name == "":
		return metadataPart
	case strings.HasSuffix("/"+name, "/"+metadataPart):
		return name
	}
	return strings.TrimSuffix(name, "/") + "/" + metadataPart
}

// isClusterID says that text has the form of the ids that clusters generate.
func isClusterID(text string) bool {
	id, err := hex.DecodeString(text)
	return err == nil && len(id) == 16
}
