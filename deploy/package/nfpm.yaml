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
  # The configuration is no conffile of the deb: dpkg prompts when an edited conffile differs between
  # two releases. postinstall.sh creates it instead. rpm never prompts, but would rename an edited
  # file that the package no longer owns.
  - {src: deploy/package/seqsvr.yaml, dst: /usr/share/seqsvr/seqsvr.yaml, file_info: {mode: 0o644}}
  - {dst: /etc/seqsvr, type: dir, file_info: {mode: 0o755}, packager: deb}
  - {src: deploy/package/seqsvr.yaml, dst: /etc/seqsvr/seqsvr.yaml, type: config|noreplace, file_info: {mode: 0o644}, packager: rpm}
  - {src: deploy/package/seqsvr.service, dst: /usr/lib/systemd/system/seqsvr.service, file_info: {mode: 0o644}}
  - {src: "${WORK}/units/*", dst: /usr/lib/systemd/system/, expand: true, file_info: {mode: 0o644}}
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
