# shellcheck shell=bash
# To be sourced after lib.sh.
#
#   need_release RELEASE WORK      sets OLD_HIGHWATER. RELEASE is a binary, or a commit, which is built once in the folder WORK

need_release() {
  export OLD_HIGHWATER=$1
  [ -f "$OLD_HIGHWATER" ] || OLD_HIGHWATER=$CACHE/release-$1/highwater
  locked releases build_release "$1" "$OLD_HIGHWATER" "$2"
}

# build_release COMMIT DESTINATION WORK
build_release() {
  local work=$3
  [ ! -f "$2" ] || return 0
  mkdir "$work/$1"
  git -C "$ROOT" archive "$1" | tar -x -C "$work/$1"
  # The load is light, so the quickest build is enough. The flags override the levels that a release gives its hot crates.
  # Releases share the target directory, since they have most libraries in common.
  (cd "$work/$1" && CARGO_TARGET_DIR=$work/target CARGO_INCREMENTAL=0 RUSTFLAGS="-C opt-level=0 -C debuginfo=0" \
    cargo build --quiet --locked --bin highwater)
  install -D "$work/target/debug/highwater" "$2"
}
