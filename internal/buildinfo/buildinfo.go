package buildinfo

import "runtime/debug"

// Version returns the module version that the Go tool recorded in this binary: a
// release tag, or a pseudo-version that contains the commit. It is "devel" if the
// build recorded none.
func Version() string {
	info, _ := debug.ReadBuildInfo()
	return versionOf(info)
}

func versionOf(info *debug.BuildInfo) string {
	if info == nil || info.Main.Version == "" || info.Main.Version == "(devel)" {
		return "devel"
	}
	return info.Main.Version
}
