# What the scripts below tests/ and bench/ share; to be sourced.
#
#   build BINARY...            builds them into $BIN with the cargo profile $PROFILE (default dev). If $HIGHWATER is set,
#                              nothing is built, and $BIN is the directory of that binary
#   need PROGRAM PACKAGE       installs a Debian package if the program is missing
#   online COMMAND...          runs a command that downloads packages, also from a suite's network namespace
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

build() { [ -n "$PREBUILT" ] || cargo_profile build --workspace "${@/#/--bin=}" >&2; }

# A suite that .ci/run has given a network namespace has only loopback. $HOST_NETWORK then names the machine's own.
online() { ${HOST_NETWORK:+nsenter "--net=$HOST_NETWORK"} "$@"; }

# locked NAME COMMAND...: suites run side by side, and may need the same thing at the same time.
locked() (
  mkdir -p "$CACHE"
  exec 9> "$CACHE/$1.lock"
  flock 9
  # A server that the command starts must not inherit the lock.
  "${@:2}" 9>&-
)

# install_once HOME COMMAND...: runs the command unless it has filled HOME before. `set -e` does not apply to the command.
install_once() { locked "${1##*/}" install_unless_complete "$@"; }
install_unless_complete() { [ -e "$1/.complete" ] || { rm -rf "$1" && "${@:2}" >&2 && touch "$1/.complete"; }; }

need() { command -v "$1" > /dev/null || locked apt install_debian "$@"; }

install_debian() {
  local sudo=; [ "$(id -u)" = 0 ] || sudo=sudo
  echo "installing $2 for $1" >&2
  { online $sudo apt-get update -qq && online $sudo env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "$2"; } > /dev/null
}

# conda_install HOME PACKAGE
conda_install() { install_once "$1" online micromamba create -q -y -p "$1" -c conda-forge "$2"; }

conda_tool() {
  local home=$CACHE/$1-$2
  if [ ! -e "$home/.complete" ]; then
    # The right version from any other source will do.
    [[ $("$1" --version 2> /dev/null) != *"$2"* ]] || return 0
    command -v micromamba > /dev/null || { echo "install $1 $2, or micromamba to fetch it" >&2; return 1; }
    conda_install "$home" "$1==$2" || return
  fi
  PATH=$home/bin:$PATH
}

# cached NAME FILE: a directory for what FILE (with its pinned versions) asks for. It is complete once it holds .complete.
cached() { echo "$CACHE/$1-$(sha256sum "$2" | head -c 16)"; }

# maven_classpath NAME POM: fetches the dependencies of the POM once, and prints their class path.
maven_classpath() {
  local home; home=$(cached "$1" "$2")
  install_once "$home" maven -f "$2" dependency:copy-dependencies -DoutputDirectory="$home" && echo "$home/*"
}

# Maven's local repository is not safe for two processes.
maven() { need mvn maven && locked maven online mvn -q -B "$@"; }

# node_modules NAME PACKAGE_JSON: installs the dependencies once, and prints their directory.
node_modules() {
  local home; home=$(cached "$1" "$2")
  install_once "$home" install_npm "$home" "$2" && echo "$home/node_modules"
}

install_npm() {
  need npm npm && install -D -m 644 "$2" "$1/package.json" &&
    online npm install --prefix "$1" --no-package-lock --no-audit --no-fund --silent
}

# virtual_env HOME PIP_ARGUMENT...: creates a virtual environment once.
virtual_env() { install_once "$1" install_pip "$@"; }

install_pip() {
  { python3 -c 'import venv, ensurepip' 2> /dev/null || need python3-venv python3-venv; } && python3 -m venv "$1" &&
    online "$1/bin/python" -m pip install -q --disable-pip-version-check "${@:2}"
}

python_env() {
  local home; home=$(cached python "$SUPPORT/requirements.txt")
  PYTHON=$home/bin/python
  virtual_env "$home" -r "$SUPPORT/requirements.txt"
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
