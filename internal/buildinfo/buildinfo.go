package buildinfo

import (
	_ "embed" // for VERSION
	"regexp"
	"runtime/debug"
	"strings"
)

// declared is the version of the source tree. The file is here because Go embeds none from a parent folder.
// build/version.sh copies it to the files of the other languages.
//
//go:embed VERSION
var declared string

// release is set by the linker in packaged builds, and overrides the recorded version.
var release string

// Version returns the version of a packaged or tagged build, such as v1.2.0. Any other build adds the time and hash
// of its commit to the tree's version, as in v1.2.0+git20270101120000.0123456789ab, and then ".dirty" if files had
// changed. It adds "+devel" if the Go tool recorded no commit.
func Version() string {
	if release != "" {
		return release
	}
	info, _ := debug.ReadBuildInfo()
	return versionOf("v"+strings.TrimSpace(declared), info)
}

var pseudoVersion = regexp.MustCompile(`(\d{14})-([0-9a-f]{12}(?:\+dirty)?)$`)

// versionOf takes the commit from the module's version, which `go install PACKAGE@COMMIT` records too.
func versionOf(tree string, info *debug.BuildInfo) string {
	if info == nil || info.Main.Version == "" || info.Main.Version == "(devel)" {
		return tree + "+devel"
	}
	if m := pseudoVersion.FindStringSubmatch(info.Main.Version); m != nil {
		return tree + "+git" + m[1] + "." + strings.ReplaceAll(m[2], "+", ".")
	}
	return info.Main.Version // a tag, which identifies the commit
}
