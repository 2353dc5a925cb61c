# shellcheck shell=bash
# What the suites of Connect share; to be sourced after lib.sh. Each function installs on first use, and exports what
# servers.py needs.
#
#   connect_python     builds the programs and prepares Python; sets PYTHON. An argument replaces requirements.txt
#   servers_python     the same without the build
#   need_java_connect  Java's Connect and Debezium; sets CONNECT_CLASSPATH and DEBEZIUM
#   need_postgres, need_postgres18, need_pgbouncer, need_mariadb, need_mysql, need_mysql8, need_minio, need_opensearch,
#   need_elasticsearch, need_mongodb

DEBEZIUM_VERSION=3.7.1.Final
ELASTICSEARCH_VERSION=8.15.3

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
  virtual_env "$home" -r "$requirements"
}

need_java_connect() {
  local home
  home=$(cached "connect-java-$DEBEZIUM_VERSION" <(cat "$SUPPORT"/connect/*pom.xml))
  export CONNECT_CLASSPATH="$home/libs/*" DEBEZIUM=$home/plugins/debezium-connector-postgres
  install_once "$home" install_java_connect "$home"
}

install_java_connect() {
  mkdir -p "$1/plugins" &&
    maven -f "$SUPPORT/connect/pom.xml" dependency:copy-dependencies -DoutputDirectory="$1/libs" &&
    maven -f "$SUPPORT/connect/pom.xml" dependency:copy -DoutputDirectory="$1" \
      -Dartifact="io.debezium:debezium-connector-postgres:$DEBEZIUM_VERSION:tar.gz:plugin" &&
    tar -xzf "$1"/debezium-*.tar.gz -C "$1/plugins" &&
    maven -f "$SUPPORT/connect/binlog-pom.xml" dependency:copy-dependencies -Ddebezium.version="$DEBEZIUM_VERSION" \
      -DoutputDirectory="$1/plugins/debezium-connector-binlog"
}

# Elastic's build for integration tests. It has no modules for ingest processors, data streams or writes by query.
need_elasticsearch() {
  local home=$CACHE/elasticsearch-$ELASTICSEARCH_VERSION
  export ELASTICSEARCH_ZIP=$home/elasticsearch-$ELASTICSEARCH_VERSION.zip
  install_once "$home" maven dependency:copy -DoutputDirectory="$home" \
    -Dartifact="org.elasticsearch.distribution.integ-test-zip:elasticsearch:$ELASTICSEARCH_VERSION:zip"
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
  [ ! -x "${!1:-}" ] || { export "${1?}"; return; }
  local home=$CACHE/${3/=/-}
  export "$1=$home/bin/$2"
  [ -e "$home/.complete" ] || command -v micromamba > /dev/null ||
    { echo "install micromamba, or set $1 to the program $2" >&2; return 1; }
  conda_install "$home" "$3"
}

need_minio() {
  MINIO=${MINIO:-$(command -v minio || true)}
  need_from_conda MINIO minio minio-server
}

need_postgres18() {
  # The server does not run as root, and no other user can read root's cache.
  [ "$(id -u)" != 0 ] || local CACHE=/var/cache/highwater
  need_from_conda POSTGRES18 postgres postgresql=18
}

need_mysql() { need_from_conda MYSQLD mysqld mysql-server; }
need_mysql8() { need_from_conda MYSQLD8 mysqld mysql-server=8.0.33; }
need_opensearch() { need_from_conda OPENSEARCH opensearch opensearch; }
need_mongodb() { need_from_conda MONGOD mongod mongodb; }
