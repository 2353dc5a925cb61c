#!/bin/sh
# Creates the users of the chart's services, or sets their passwords again, and adds their ACLs.
#
#   create-users.sh [connect] [sql] [metrics]
#
# Connect and SQL get the ACLs that `highwater cluster invite` gives them. Lists in variables are separated by spaces.
set -euf
use_topic=Read,Write,Create,DescribeConfigs
failure=1
not_found=4

# The brokers start or restart while the Job runs. Its deadline ends the attempts.
retry() {
  until "$@"; do
    status=$?
    [ $status = $failure ] || return $status
    sleep 2
  done
}

# allow|deny OPERATIONS RESOURCE...
allow() { retry highwater acl create --principal "$user" --operation "$@"; }
deny() { allow "$@" --deny; }

# grant_service PREFIXES: what both services need to work for their users.
grant_service() {
  allow Describe --cluster
  allow Write --topic __highwater_audit
  deny Write --topic _schemas

  if [ -z "$1" ]; then
    allow "$use_topic" --topic '*'
    return
  fi
  for prefix in $1; do
    allow "$use_topic" --topic="$prefix" --prefix
  done
  # An earlier revision may have had no prefixes.
  retry highwater acl delete --principal "$user" --permission Allow --topic '*' || [ $? = $not_found ]
}

grant_connect() {
  deny All --topic _highwater-sql- --prefix
  for topic in $CONNECT_TOPICS; do
    allow "$use_topic" --topic="$topic"
  done
  allow Read --group="$CONNECT_GROUP"
  allow Read,Delete --group connect- --prefix
  allow Write --transactional-id="connect-cluster-$CONNECT_GROUP"
  allow Write --transactional-id="$CONNECT_GROUP-" --prefix
  grant_service "$CONNECT_PREFIXES"
}

grant_sql() {
  for topic in $CONNECT_TOPICS; do
    deny All --topic="$topic"
  done
  own=_highwater-sql-$SQL_SERVICE_ID
  allow All --topic "$own" --group "$own" --transactional-id "$own" --prefix
  allow All --topic="${SQL_SERVICE_ID}ksql_processing_log"
  grant_service "$SQL_PREFIXES"
}

grant_metrics() {
  allow DescribeConfigs --cluster
  allow Describe --query '' --prefix
}

for service; do
  user=$RELEASE-$service
  # The password comes last, so that a service never starts with some of its ACLs.
  "grant_$service"
  retry highwater user create "$user" --replace --password-file "/etc/highwater/passwords/$service"
done
