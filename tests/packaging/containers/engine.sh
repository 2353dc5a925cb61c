# shellcheck shell=bash
# To be sourced after lib.sh.
#
#   engine_python SCRIPT ARG...    runs a script that uses engine.py, with the folder of the binaries as its first argument

engine_python() {
  build highwater highwater-connect highwater-sql
  need debootstrap debootstrap
  need ip iproute2
  need kcat kcat
  need pgrep procps
  need socat socat
  /usr/bin/python3 -c 'import yaml' 2> /dev/null || need python3-yaml python3-yaml
  PYTHONPATH=$SUPPORT:$TESTS/packaging/containers PYTHONDONTWRITEBYTECODE=1 timeout 1200 /usr/bin/python3 "$1" "$BIN" "${@:2}"
}
