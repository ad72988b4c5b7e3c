// Package packaging tests what users install, outside the checkout: the archive, the
// Debian package, make install, the three clients and the Helm chart. The tests clone HEAD and
// need the build tag "packages"; `make test-packages` runs them. Those of the image and the
// systemd unit also need the tag "live"; `make test-containers` and `make test-vm` run them.
//
// It knows the product only by its programs.
//
// Concurrency: the tests share one clone and run one at a time.
package packaging
