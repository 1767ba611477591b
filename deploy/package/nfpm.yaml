# Read by scripts/release, which sets the variables.
name: seqsvr
version: ${VERSION}
arch: ${ARCH}
section: database
maintainer: The seqsvr project
homepage: https://github.com/seqsvr/seqsvr
license: Apache-2.0
description: |
  Replicated per-key sequence service
  Numbers the messages of each conversation without repeats, also after a failover.
umask: 0o022
contents:
  - {src: "${WORK}/linux/${ARCH}/*", dst: /usr/bin/, expand: true}
  - {src: deploy/package/seqsvr.yaml, dst: /etc/seqsvr/seqsvr.yaml, type: config|noreplace, file_info: {mode: 0o644}}
  - {src: deploy/package/seqsvr.service, dst: /usr/lib/systemd/system/seqsvr.service, file_info: {mode: 0o644}}
  - {src: LICENSE, dst: /usr/share/doc/seqsvr/copyright, file_info: {mode: 0o644}}
  - {src: "${WORK}/completions/bash/*", dst: /usr/share/bash-completion/completions/, expand: true}
  - {src: "${WORK}/completions/fish/*", dst: /usr/share/fish/vendor_completions.d/, expand: true}
  - {src: "${WORK}/completions/zsh/*", dst: /usr/share/zsh/vendor-completions/, expand: true, packager: deb}
  - {src: "${WORK}/completions/zsh/*", dst: /usr/share/zsh/site-functions/, expand: true, packager: rpm}
scripts:
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
  postremove: deploy/package/postremove.sh
overrides:
  deb: {depends: [passwd]}
  rpm: {depends: [/usr/sbin/useradd]}
