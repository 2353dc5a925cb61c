# shellcheck shell=bash
# What the suites of Streams share; to be sourced after lib.sh.
#
#   build_examples NAME...     builds programs of services/streams into $EXAMPLES, unless they are beside a given $HIGHWATER
#   streams_jars               fetches Java's Streams once, and sets STREAMS_CLASSPATH

EXAMPLES=$BIN/examples

build_examples() {
  local name is_built=$PREBUILT
  for name; do [ -x "$EXAMPLES/$name" ] || is_built=; done
  [ -z "$is_built" ] || return 0
  # The examples beside a release build are in that profile.
  # shellcheck disable=SC2034 # The suites read it.
  [[ $BIN != */release ]] || PROFILE=release
  cargo_profile build --workspace "${@/#/--example=}" >&2
  [ -x "$EXAMPLES/$1" ] || EXAMPLES=$PROFILE_DIR/examples
}

streams_jars() {
  STREAMS_CLASSPATH=$(maven_classpath streams-java "$SUPPORT/streams/pom.xml")
  export STREAMS_CLASSPATH
}
