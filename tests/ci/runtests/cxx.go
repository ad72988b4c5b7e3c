package main

// cxxCommand compiles the C++ of engine/rocks with warnings as errors. The flag is not in the package's
// #cgo line, because a newer compiler's new warning would then break a user's build.
var cxxCommand = []string{"sh", "-c", `CGO_CXXFLAGS="$(go env CGO_CXXFLAGS) -Werror" go build ./engine/rocks`}
