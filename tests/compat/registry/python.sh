# shellcheck shell=bash
# The Python environment of the suites `registry` and `rest`; to be sourced after lib.sh.

requirements=$SUPPORT/../compat/registry/requirements.txt
venv=$(cached registry-python "$requirements")

prepare_python() {
  [ ! -e "$venv/.complete" ] || return 0
  python3 -c 'import venv, ensurepip' 2> /dev/null || need python3-venv python3-venv
  python3 -m venv --clear "$venv"
  "$venv/bin/python" -m pip install -q --disable-pip-version-check -r "$requirements" >&2
  touch "$venv/.complete"
}
