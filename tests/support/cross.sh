# shellcheck shell=bash
# For suites that compile for another target; to be sourced after lib.sh.

# provide_standard_library TARGET
# Without `rustup target add`, Cargo compiles the standard library from conda-forge's copy of its source.
provide_standard_library() {
  local version
  [ ! -d "$(rustc --print target-libdir --target "$1")" ] || return 0
  version=$(rustc --version | cut -d ' ' -f 2)
  conda_tool rust-src "$version"
  export RUSTC_BOOTSTRAP=1 CARGO_UNSTABLE_BUILD_STD=std
  export __CARGO_TESTS_ONLY_SRC_ROOT=$CACHE/rust-src-$version/lib/rustlib/src/rust/library
}
