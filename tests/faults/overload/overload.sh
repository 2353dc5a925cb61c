# shellcheck shell=bash
# What the overload suite and benchmark share; to be sourced after lib.sh.
#
#   overload_python PROGRAM ARG...     prepares the broker and the clients, and runs a program that imports `overload`

# shellcheck source=tests/support/kafka/kafka.sh
source "$SUPPORT/kafka/kafka.sh"

overload_python() {
  build highwater
  need python3 python3
  need java default-jdk-headless
  need mvn maven
  python_env
  kafka_jars
  export HIGHWATER KAFKA_CLASSPATH KAFKA_HOME
  PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=$SUPPORT:$TESTS/faults/overload "$PYTHON" -P "$@"
}
