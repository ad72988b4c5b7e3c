package buildinfo

import "runtime/debug"

// release is set by the linker in packaged builds, and overrides the recorded version.
var release string

// Version returns the module version that the Go tool recorded in this binary: a
// release tag, or a pseudo-version that contains the commit. It is "devel" if the
// build recorded none.
func Version() string {
	if release != "" {
		return release
	}
	info, _ := debug.ReadBuildInfo()
	return versionOf(info)
}

func versionOf(info *debug.BuildInfo) string {
	if info == nil || info.Main.Version == "" || info.Main.Version == "(devel)" {
		return "devel"
	}
	return info.Main.Version
}
