package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/keelstate/keelstate/cluster"
)

// loadFile reads the configuration file without converting its values.
func loadFile(path string, known map[string]*setting) (map[string]yaml.Node, error) {
	var values map[string]yaml.Node
	raw, err := os.ReadFile(path)
	if err == nil {
		values, err = readDocuments(raw)
	}
	if err != nil {
		return nil, usagef("config (%s): %w", path, err)
	}
	unknown := slices.DeleteFunc(slices.Sorted(maps.Keys(values)), func(key string) bool { return known[key] != nil })
	if len(unknown) > 0 {
		return nil, usagef("config (%s): unknown keys: %s; `keelstate-node config explain` lists the known ones", path, strings.Join(unknown, ", "))
	}
	return values, nil
}

// readDocuments returns the settings of all YAML documents in a file. Nothing says which of two
// documents wins, so they must agree.
func readDocuments(raw []byte) (map[string]yaml.Node, error) {
	all := map[string]yaml.Node{}
	for decoder := yaml.NewDecoder(bytes.NewReader(raw)); ; {
		var values map[string]yaml.Node
		if err := decoder.Decode(&values); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		for _, key := range slices.Sorted(maps.Keys(values)) {
			value := values[key]
			if earlier, repeated := all[key]; !repeated {
				all[key] = value
			} else if !sameText(&earlier, &value) {
				return nil, fmt.Errorf("%s has different values in lines %d and %d; remove one",
					key, earlier.Line, value.Line)
			}
		}
	}
}

func sameText(a, b *yaml.Node) bool {
	x, errX := fileText(a)
	y, errY := fileText(b)
	return errX == nil && errY == nil && x == y
}

// fileText is a value as it is written in the file; a list is joined by commas.
func fileText(n *yaml.Node) (string, error) {
	var one string
	if n.Decode(&one) == nil {
		return one, nil
	}
	var list []string
	if n.Decode(&list) == nil {
		return strings.Join(list, ","), nil
	}
	return "", errors.New("use a text, a number, true, false or a list of these")
}

// convertedText is the integer or boolean that YAML makes of a value, such as 8
// for 010. It is empty for other values.
func convertedText(n *yaml.Node) string {
	var v any
	if n.Decode(&v) == nil {
		switch v.(type) {
		case bool, int, int64, uint64:
			return fmt.Sprint(v)
		}
	}
	return ""
}

// keepConvertedNames finds a node's data again if an earlier release, which let
// YAML convert values, created it under the converted directory name or node id.
func (c *config) keepConvertedNames(converted map[string]string) {
	keep := func(name string, field *string) {
		c.origins[name] += fmt.Sprintf(" (written %s; the existing data uses %s)", *field, converted[name])
		*field, c.values[name] = converted[name], converted[name]
	}
	id, err := cluster.ReadIdentity(c.dataDir)
	if dir := converted["data-dir"]; dir != "" && errors.Is(err, fs.ErrNotExist) {
		if id, err = cluster.ReadIdentity(dir); err == nil {
			keep("data-dir", &c.dataDir)
		}
	}
	if err == nil && string(id.Node) == converted["node-id"] {
		keep("node-id", &c.nodeID)
	}
}
