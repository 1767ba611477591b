#!/usr/bin/env bash
# Shared by .ci/run and .ci/full, which source it in the root of the repository.

# The tests of these packages keep the processors or the disk busy.
# shellcheck disable=SC2034 # the scripts that source this file use it
heavy=(./chaos/sim/... ./chaos/check ./allocsvr ./allocsvr/arena/... ./allocsvr/requestid ./storesvr/disk/... ./storesvr/state/... ./ids)

# step ends the previous step with its duration, and begins the next one.
step() {
  [ -z "${current_step-}" ] || printf -- '-- %s: %d s\n' "$current_step" $((SECONDS - step_start))
  current_step=$1 step_start=$SECONDS
  printf '\n== %s\n' "$1"
}

# prepare installs the tools, and builds the binaries that all tests share.
prepare() {
  if [ "$(id -u)" != 0 ]; then
    echo 'error: run this as root, for example in a privileged container: tests need namespaces and mounts.' >&2
    echo "Without root, run 'make check test'." >&2
    exit 2
  fi
  work=$(mktemp -d)
  chmod 755 "$work" # some tests run servers as other users
  trap clean_up EXIT
  git status --porcelain >"$work/status"

  # A release is built like this too. With -trimpath, clones at different paths share the build cache.
  GOFLAGS="$(go env GOFLAGS) -trimpath"
  export GOFLAGS CGO_ENABLED=0
  export SEQSVR_BIN=$work/bin SEQ_TEST_TMPDIR=$work/tmp
  export GO_TEST='strict go test' # for the scripts that run tests
  export SEQ_SLOW=1 # without it, go test runs only the quick suite
  unset SEQ_ALL SEQ_LONG

  step 'tools'
  PATH=$work/ci:$(PATH=$PATH:/usr/sbin .ci/install)

  step 'build'
  go build -o "$work/ci/" ./scripts/check-skips
  ln -s "$PWD/.ci/strict" "$work/ci/"
  GOGC=400 go build -o "$SEQSVR_BIN/" ./cmd/...
  go clean -testcache
}

# compile builds the tests of the given packages, so that no compiler runs beside their clusters.
compile() { GOGC=400 go list -test -export "$@" >/dev/null; }

# without removes the given packages from a list of import paths.
without() { grep -vxFf <(go list "$@"); }

# test_with_race_detector PACKAGE... [FLAG...]
test_with_race_detector() {
  # Tests that build a program do so without cgo, like all other steps, and reuse the build cache.
  CGO_ENABLED=1 strict go test -race -exec 'env CGO_ENABLED=0' "$@"
}

# finish fails if the checks have changed the checkout.
finish() {
  step 'the checkout is unchanged'
  git status --porcelain | diff "$work/status" -
  printf '%s passed in %d s\n' "$1" "$SECONDS"
}

clean_up() {
  local status=$?
  [ $status = 0 ] || printf '\nFAILED after %d s, with SEQ_SEED=%s: %s\n' "$SECONDS" "${SEQ_SEED:-1}" "${current_step-}" >&2
  rm -rf "$work"
}
