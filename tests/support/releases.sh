# shellcheck shell=bash
# To be sourced after lib.sh. What these functions need of a commit is built once, in the folder WORK.
#
#   need_release RELEASE WORK           sets OLD_HIGHWATER. RELEASE is a binary, or a commit
#   need_programs RELEASE WORK          the same with Connect and SQL beside it. RELEASE is their folder, or a commit

need_release() {
  export OLD_HIGHWATER=$1
  [ ! -f "$OLD_HIGHWATER" ] || return 0
  OLD_HIGHWATER=$CACHE/release-$1/highwater
  locked releases build_release "$1" "$2" highwater
}

need_programs() {
  export OLD_HIGHWATER=$1/highwater
  [ ! -f "$OLD_HIGHWATER" ] || return 0
  OLD_HIGHWATER=$CACHE/release-$1/highwater
  locked releases build_release "$1" "$2" highwater highwater-connect highwater-sql
}

# build_release COMMIT WORK PROGRAM...
build_release() {
  local program missing=()
  for program in "${@:3}"; do
    [ -f "$CACHE/release-$1/$program" ] || missing+=("$program")
  done
  [ ${#missing[@]} != 0 ] || return 0

  unpack_release "$1" "$2"
  cargo_build_release "$1" "$2" "${missing[@]/#/--bin=}"
  for program in "${missing[@]}"; do
    install -D "$2/target/debug/$program" "$CACHE/release-$1/$program"
  done
}

# unpack_release COMMIT WORK
unpack_release() {
  [ ! -d "$2/$1" ] || return 0
  mkdir "$2/$1"
  # With the commit's times, cargo could take the crates that it has built for another release as up to date.
  git -C "$ROOT" archive "$1" | tar -x --touch -C "$2/$1"
}

# cargo_build_release COMMIT WORK ARGUMENT...
cargo_build_release() {
  # The load is light, so the quickest build is enough. The flags override the levels that a release gives its hot crates.
  # Releases share the target directory, since they have most libraries in common.
  (cd "$2/$1" && CARGO_TARGET_DIR=$2/target CARGO_INCREMENTAL=0 RUSTFLAGS="-C opt-level=0 -C debuginfo=0" \
    online cargo build --quiet --locked "${@:3}")
}
