#!/bin/sh
# The init container of every pod: writes its configuration to /run/highwater, which is in memory.
#
#   configure.sh broker|connect|sql|users
#
# Secrets pass only through files and pipes, since arguments and variables show in /proc.
set -eu
umask 077
sources=/etc/highwater
target=/run/highwater
component=$1

fail() {
  echo "configure: $*" >&2
  exit 1
}

# Prints a file without a byte-order mark and carriage returns.
text_of() { sed '1s/^\xef\xbb\xbf//; s/\r$//' "$1"; }

# property KEY: prints the standard input as the value of a key in a properties file.
property() {
  printf '%s=' "$1"
  sed -z 's/\n*$//; s/\\/\\\\/g; s/\n/\\n/g'
  echo
}

node_port() { [ -z "${FIRST_NODE_PORT:-}" ] || echo $((FIRST_NODE_PORT + HIGHWATER_NODE_ID)); }

node_host() {
  case $NODE_IP in
    *:*) echo "[$NODE_IP]" ;;
    *) echo "$NODE_IP" ;;
  esac
}

# Prints the chart's keys and those of `config`, with what only the pod knows.
chart_keys() {
  sed -e "s/\$(POD)/$POD/g" -e "s/\$(HIGHWATER_NODE_ID)/${HIGHWATER_NODE_ID:-}/g" -e "s/\$(NODE_IP)/$NODE_IP/g" \
    -e "s/\$(NODE_HOST)/$(node_host)/g" -e "s/\$(NODE_PORT)/$(node_port)/g" "$sources/config/$1"
  echo
}

secret_keys() {
  for file in "$sources"/secret-config/*; do
    [ -f "$file" ] || continue
    text_of "$file" | property "${file##*/}"
  done
}

# login USER ENTRY: prints the key with which a client authenticates.
login() {
  password=$(text_of "$sources/passwords/$2" | sed 's/["\\]/\\&/g; q')
  [ -n "$password" ] || fail "the entry $2 of the Secret with the passwords is empty"
  printf 'org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s";' "$1" "$password" |
    property sasl.jaas.config
}

# Prints the label $RACK_LABEL of this pod's node, which the downward API does not offer.
rack() {
  manifest=$(sed 's/^/Authorization: Bearer /' "$sources/api/token" |
    curl --silent --show-error --fail --max-time 10 --retry 5 --retry-connrefused --header @- \
      --cacert "$sources/api/ca.crt" "https://kubernetes.default.svc/api/v1/nodes/$NODE?pretty=true") ||
    fail "cannot read the node $NODE from the API server"

  # Each label has a line of its own, and Kubernetes allows no quote in it.
  printf '%s\n' "$manifest" | sed -n '/^    "labels": {$/,/^    }/p' | grep -F "\"$RACK_LABEL\":" | cut -d '"' -f 4 | grep . ||
    fail "the node $NODE has no label $RACK_LABEL: add it, or change racks.topologyKey"
}

# Prints the number of shards by the rule of docs/sizing.md. The broker itself sees limits, but not requests.
shards() {
  count=128
  for most in $((MILLICORES / 1000)) $(((MEMORY_MIB - 1024) / 768)) $(($(descriptors) / 256)); do
    [ "$most" -ge "$count" ] || count=$most
  done
  echo $((count > 1 ? count : 1))
}

descriptors() { awk '/^Max open files/ { print $5 }' /proc/self/limits; }

write_server_file() {
  {
    [ -z "${MILLICORES:-}" ] || shards | property num.shards
    if [ -n "${RACK_LABEL:-}" ]; then
      printf broker.rack=
      rack
    fi
    [ -z "${SERVICE_USER:-}" ] || login "$SERVICE_USER" "$component"
    chart_keys server.properties
    secret_keys
  } > "$target/server.properties"
}

write_admin_file() {
  {
    chart_keys client.properties
    login admin admin
  } > "$target/admin.properties"
}

# The node that bootstraps a cluster takes the first administrator from this file, if it is there already.
seed_administrator() {
  if [ "$HIGHWATER_NODE_ID" = 0 ] && [ ! -e "$DATA/highwater.meta" ]; then
    mkdir -p "$DATA"
    cp "$target/admin.properties" "$DATA"
    sync "$DATA/admin.properties"
  fi
}

case $component in
  broker)
    write_server_file
    if [ -d "$sources/passwords" ]; then
      write_admin_file
      seed_administrator
    fi
    ;;
  connect | sql) write_server_file ;;
  users) write_admin_file ;;
esac
