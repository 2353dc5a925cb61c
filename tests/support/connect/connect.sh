# shellcheck shell=bash
# What the suites of Connect share; to be sourced after lib.sh. Each function installs on first use, and exports what
# servers.py needs.
#
#   connect_python     builds the programs and prepares Python; sets PYTHON. An argument replaces requirements.txt
#   servers_python     the same without the build
#   need_java_connect  Java's Connect and Debezium; sets CONNECT_CLASSPATH and DEBEZIUM
#   need_postgres, need_pgbouncer, need_mariadb, need_mysql, need_minio, need_opensearch, need_mongodb

DEBEZIUM_VERSION=3.7.1.Final

# shellcheck disable=SC2120 # Most suites pass no argument.
connect_python() {
  build highwater highwater-connect
  servers_python "$@"
}

# shellcheck disable=SC2120
servers_python() {
  local home requirements=${1:-$SUPPORT/connect/requirements.txt}
  home=$(cached connect-python "$requirements")
  export HIGHWATER PYTHON=$home/bin/python PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=$SUPPORT:$SUPPORT/connect
  export AWS_EC2_METADATA_DISABLED=true
  [ ! -e "$home/.complete" ] || return 0
  python3 -c 'import venv, ensurepip' 2> /dev/null || need python3-venv python3-venv
  python3 -m venv --clear "$home"
  "$PYTHON" -m pip install -q --disable-pip-version-check -r "$requirements" >&2
  touch "$home/.complete"
}

need_java_connect() {
  local home
  home=$(cached "connect-java-$DEBEZIUM_VERSION" <(cat "$SUPPORT"/connect/*pom.xml))
  export CONNECT_CLASSPATH="$home/libs/*" DEBEZIUM=$home/plugins/debezium-connector-postgres
  [ ! -e "$home/.complete" ] || return 0
  need mvn maven
  mkdir -p "$home/plugins"
  mvn -q -B -f "$SUPPORT/connect/pom.xml" dependency:copy-dependencies -DoutputDirectory="$home/libs" >&2
  mvn -q -B -f "$SUPPORT/connect/pom.xml" dependency:copy -DoutputDirectory="$home" \
    -Dartifact="io.debezium:debezium-connector-postgres:$DEBEZIUM_VERSION:tar.gz:plugin" >&2
  tar -xzf "$home"/debezium-*.tar.gz -C "$home/plugins"
  mvn -q -B -f "$SUPPORT/connect/binlog-pom.xml" dependency:copy-dependencies -Ddebezium.version="$DEBEZIUM_VERSION" \
    -DoutputDirectory="$home/plugins/debezium-connector-binlog" >&2
  touch "$home/.complete"
}

need_postgres() {
  compgen -G '/usr/lib/postgresql/*/bin/pgbench' > /dev/null || need pgbench-of-a-server postgresql
  POSTGRES_BIN=${POSTGRES_BIN:-$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -1)}
  export POSTGRES_BIN
}

need_pgbouncer() {
  export PATH=$PATH:/usr/sbin
  need pgbouncer pgbouncer
}

need_mariadb() {
  export PATH=$PATH:/usr/sbin
  need mariadbd mariadb-server-core
  need my_print_defaults mariadb-client-core
}

# need_from_conda VARIABLE PROGRAM PACKAGE: sets the variable to the program, unless it names one already.
need_from_conda() {
  export "$1=${!1:-$CACHE/$3/bin/$2}"
  [ ! -x "${!1}" ] || return 0
  command -v micromamba > /dev/null || { echo "install micromamba, or set $1 to the program $2" >&2; return 1; }
  micromamba create -q -y -p "$CACHE/$3" -c conda-forge "$3" >&2
}

need_minio() {
  MINIO=${MINIO:-$(command -v minio || true)}
  need_from_conda MINIO minio minio-server
}

need_mysql() { need_from_conda MYSQLD mysqld mysql-server; }
need_opensearch() { need_from_conda OPENSEARCH opensearch opensearch; }
need_mongodb() { need_from_conda MONGOD mongod mongodb; }
