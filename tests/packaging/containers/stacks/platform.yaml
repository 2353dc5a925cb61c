# A whole platform in the style of Confluent's images, with a controller of its own.
x-quorum: &quorum
  KAFKA_CONTROLLER_QUORUM_VOTERS: 9@quorum:7000
  KAFKA_CONTROLLER_LISTENER_NAMES: RAFT
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: RAFT:PLAINTEXT,NET:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: NET

services:
  quorum:
    image: highwater
    environment: {<<: *quorum, KAFKA_NODE_ID: 9, KAFKA_PROCESS_ROLES: controller, KAFKA_LISTENERS: "RAFT://:7000"}

  events:
    image: highwater
    ports: ["7002:7002"]
    environment:
      <<: *quorum
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker
      KAFKA_LISTENERS: NET://events:7001,HOST://0.0.0.0:7002
      KAFKA_ADVERTISED_LISTENERS: NET://events:7001,HOST://localhost:7002
    healthcheck: {test: nc -z events 7001 && /opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server events:7001}

  init:
    image: highwater
    depends_on: {events: {condition: service_healthy}}
    environment: {KAFKA_BROKER_ID: ignored, TOPIC: orders}
    command: >
      bash -c 'cub kafka-ready -b events:7001 1 30 &&
      kafka-topics --bootstrap-server events:7001 --create --topic $$TOPIC --partitions 4'

  schemas:
    image: highwater
    environment:
      SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS: PLAINTEXT://events:7001
      SCHEMA_REGISTRY_LISTENERS: http://0.0.0.0:8085
      SCHEMA_REGISTRY_SCHEMA_COMPATIBILITY_LEVEL: full

  proxy:
    image: highwater
    environment: {KAFKA_REST_BOOTSTRAP_SERVERS: "events:7001"}
    healthcheck: {test: [CMD, wget, -qO-, "http://localhost:8082/topics"]}

  worker:
    image: highwater
    read_only: true
    depends_on: {init: {condition: service_completed_successfully}}
    command: [sh, -c, "confluent-hub install some/plugin && exec /etc/confluent/docker/run"]
    environment:
      CONNECT_BOOTSTRAP_SERVERS: events:7001
      CONNECT_GROUP_ID: workers
      CONNECT_REST_PORT: 8183
      CONNECT_PLUGIN_PATH: /usr/share/java
      CONNECT_PRODUCER_INTERCEPTOR_CLASSES: com.example.Interceptor

  queries:
    image: highwater
    environment:
      KSQL_BOOTSTRAP_SERVERS: events:7001
      KSQL_KSQL_SCHEMA_REGISTRY_URL: http://schemas:8085
      KSQL_CONNECT_BOOTSTRAP_SERVERS: events:7001
      KSQL_CONNECT_GROUP_ID: embedded

  shell: {image: highwater, entrypoint: /bin/sh, tty: true}
