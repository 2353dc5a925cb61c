# shellcheck shell=bash
# What the suites of SQL share; to be sourced after lib.sh.
#
#   sql_python         builds the programs and prepares Python; sets PYTHON
#   sql_jars POM       fetches the dependencies of a POM once, and sets SQL_CLASSPATH

# shellcheck source=tests/support/connect/connect.sh
source "$SUPPORT/connect/connect.sh"

sql_python() {
  build highwater-sql
  connect_python "$SUPPORT/sql/requirements.txt"
  PYTHONPATH+=:$SUPPORT/sql
}

sql_jars() {
  local home
  home=$(cached sql-java "$1")
  export SQL_CLASSPATH="$home/*"
  [ ! -e "$home/.complete" ] || return 0
  need mvn maven
  mvn -q -B -f "$1" dependency:copy-dependencies -DoutputDirectory="$home" >&2
  touch "$home/.complete"
}
