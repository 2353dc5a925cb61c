# shellcheck shell=bash
# The Python environment of the suites `registry` and `rest`; to be sourced after lib.sh.

requirements=$SUPPORT/../compat/registry/requirements.txt
venv=$(cached registry-python "$requirements")

prepare_python() { virtual_env "$venv" -r "$requirements"; }
