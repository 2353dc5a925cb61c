# shellcheck shell=bash
# What the suites of SQL share; to be sourced after lib.sh.
#
#   sql_python         builds the programs and prepares Python; sets PYTHON

# shellcheck source=tests/support/connect/connect.sh
source "$SUPPORT/connect/connect.sh"

sql_python() {
  build highwater-sql
  connect_python "$SUPPORT/sql/requirements.txt"
  PYTHONPATH+=:$SUPPORT/sql
}
