#!/bin/sh
# Each check script sources this file. It validates the script's argument, and sets TMPDIR to a
# directory that is removed at exit, because pytest and Node.js leave files there.
stage=${1-}
case $stage in
'' | lint | test) ;;
*)
  echo "error: unknown argument $stage: usage: $0 [lint | test]" >&2
  exit 2
  ;;
esac

# selected reports whether the given stage is to run. Without an argument, a script runs both.
selected() { [ -z "$stage" ] || [ "$stage" = "$1" ]; }

TMPDIR=$(mktemp -d)
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT
trap 'exit 1' HUP INT TERM

# reject_skips fails if any of the given JUnit reports is missing or has a skipped test.
reject_skips() {
  cat "$@" >"$TMPDIR/reports"
  if grep -B 1 '<skipped' "$TMPDIR/reports" >&2; then
    echo 'error: a unit test was skipped' >&2
    exit 1
  fi
}
