# What the scripts below tests/ and bench/ share; to be sourced.
#
#   build BINARY...            builds them into $BIN with the cargo profile $PROFILE (default dev). If $HIGHWATER is set,
#                              nothing is built, and $BIN is the directory of that binary
#   need PROGRAM PACKAGE       installs a Debian package if the program is missing
#   conda_tool NAME VERSION    puts that version of a program from conda-forge on PATH
#   python_env                 a virtual environment with the clients of requirements.txt; sets PYTHON
#   free_port                  prints a TCP port that nobody listens on
#   broker_start DIR ARG...    `highwater serve` over DIR; sets BROKER_PID and BOOTSTRAP once it answers. The binary is
#                              $HIGHWATER; $LISTENER names another protocol than PLAINTEXT
#   broker_stop                SIGTERM, and waits; fails if the broker did not end well
#   broker_kill                SIGKILL, and waits

SUPPORT=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
TESTS=$(dirname "$SUPPORT")
ROOT=$(dirname "$TESTS")
CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/highwater
PROFILE=${PROFILE:-dev}
# Where cargo puts what it builds with that profile.
PROFILE_DIR=$(cd "$ROOT" && realpath -m "${CARGO_TARGET_DIR:-target}")/$(sed -E 's/^(dev|test)$/debug/; s/^bench$/release/' <<< "$PROFILE")
PREBUILT=${HIGHWATER:+yes}
HIGHWATER=${HIGHWATER:-$PROFILE_DIR/highwater}
BIN=$(dirname "$HIGHWATER")

# cargo_profile COMMAND ARG...: cargo with $PROFILE, from the root, so that features resolve as they do for `cargo test`.
cargo_profile() { (cd "$ROOT" && "${CARGO:-cargo}" "$1" --profile "$PROFILE" "${@:2}"); }

build() { [ -n "$PREBUILT" ] || cargo_profile build "${@/#/--bin=}" >&2; }

need() {
  command -v "$1" > /dev/null && return
  local sudo=; [ "$(id -u)" = 0 ] || sudo=sudo
  echo "installing $2 for $1" >&2
  { $sudo apt-get update -qq && DEBIAN_FRONTEND=noninteractive $sudo apt-get install -y -qq "$2"; } > /dev/null
}

conda_tool() {
  local home=$CACHE/$1-$2
  if [ ! -e "$home/.complete" ]; then
    # The right version from any other source will do.
    [[ $("$1" --version 2> /dev/null) != *"$2"* ]] || return 0
    command -v micromamba > /dev/null || { echo "install $1 $2, or micromamba to fetch it" >&2; return 1; }
    rm -rf "$home"
    micromamba create -q -y -p "$home" -c conda-forge "$1==$2" >&2 || return
    touch "$home/.complete"
  fi
  PATH=$home/bin:$PATH
}

# cached NAME FILE: a directory for what FILE (with its pinned versions) asks for. It is complete once it holds .complete.
cached() { echo "$CACHE/$1-$(sha256sum "$2" | head -c 16)"; }

# maven_classpath NAME POM: fetches the dependencies of the POM once, and prints their class path.
maven_classpath() {
  local home; home=$(cached "$1" "$2")
  if [ ! -e "$home/.complete" ]; then
    need mvn maven
    mvn -q -B -f "$2" dependency:copy-dependencies -DoutputDirectory="$home" >&2 || return
    touch "$home/.complete"
  fi
  echo "$home/*"
}

# node_modules NAME PACKAGE_JSON: installs the dependencies once, and prints their directory.
node_modules() {
  local home; home=$(cached "$1" "$2")
  if [ ! -e "$home/.complete" ]; then
    need npm npm
    mkdir -p "$home"
    cp "$2" "$home"
    npm install --prefix "$home" --no-package-lock --no-audit --no-fund --silent >&2 || return
    touch "$home/.complete"
  fi
  echo "$home/node_modules"
}

python_env() {
  local home; home=$(cached python "$SUPPORT/requirements.txt")
  PYTHON=$home/bin/python
  [ -e "$home/.complete" ] && return
  python3 -c 'import venv, ensurepip' 2> /dev/null || need python3-venv python3-venv
  python3 -m venv --clear "$home"
  "$PYTHON" -m pip install -q -r "$SUPPORT/requirements.txt" >&2
  touch "$home/.complete"
}

free_port() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'; }

answers() { (exec 3<> "/dev/tcp/${1%:*}/${1##*:}") 2> /dev/null; }

broker_start() {
  local dir=$1 _; shift
  mkdir -p "$dir"
  [ -n "${BOOTSTRAP:-}" ] || BOOTSTRAP=127.0.0.1:$(free_port)
  "$HIGHWATER" serve --data "$dir/data" --listen "${LISTENER:+$LISTENER://}$BOOTSTRAP" "$@" >> "$dir/broker.log" 2>&1 < /dev/null &
  BROKER_PID=$!
  for _ in $(seq 300); do
    answers "$BOOTSTRAP" && return
    kill -0 "$BROKER_PID" 2> /dev/null || break
    sleep 0.1
  done
  tail -20 "$dir/broker.log" >&2
  echo "the broker did not start" >&2
  return 1
}

# admin_login DIR: prints the path of the first administrator's login, once it is there. A broker listens before it has written that.
admin_login() {
  local _
  for _ in $(seq 300); do
    [ ! -e "$1/data/admin.properties" ] || break
    sleep 0.1
  done
  echo "$1/data/admin.properties"
}

broker_stop() {
  local pid=${BROKER_PID:-}
  [ -n "$pid" ] || return 0
  BROKER_PID=
  kill "$pid" && wait "$pid"
}

broker_kill() {
  local pid=${BROKER_PID:-}
  [ -n "$pid" ] || return 0
  BROKER_PID=
  kill -9 "$pid" 2> /dev/null || true
  wait "$pid" 2> /dev/null || true
}
