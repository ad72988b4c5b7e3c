# Read by build/package.sh, in its staging directory.
# The package must not own /var/lib/keelstate: systemd creates it, and nothing removes it.
name: keelstate
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: database
maintainer: Keelstate
homepage: https://github.com/keelstate/keelstate
license: Apache-2.0
description: |-
  fault-tolerant shared state cluster
  Keelstate serves replicated keyed state to stream processors over gRPC.
depends:
  - ${LIBRARIES}
  - systemd-standalone-sysusers | systemd
recommends: [ca-certificates]
contents:
  - {src: usr, dst: /usr, type: tree}
  - {src: usr/share/doc/keelstate/LICENSE, dst: /usr/share/doc/keelstate/copyright}
  - {src: usr/share/keelstate/node.yaml, dst: /etc/keelstate/node.yaml, type: config|noreplace}
scripts:
  postinstall: debian/postinst
  preremove: debian/prerm
  postremove: debian/postrm
