# Three brokers, for development: nothing is authenticated, so the ports are published on loopback only. Kafka is at
# localhost:29092, :29093 and :29094, and the console at http://localhost:8081.
name: highwater-cluster

x-broker: &broker
  image: highwater
  pull_policy: never
  stop_grace_period: 45s

x-settings: &settings
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker-1:9093,2@broker-2:9093,3@broker-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: HOST://:9092,CONTAINERS://:19092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,CONTAINERS:PLAINTEXT,CONTROLLER:PLAINTEXT
  HIGHWATER_HTTP_LISTENERS: http://0.0.0.0:8081
  HIGHWATER_HTTP_ALLOWED_HOSTS: broker-1,broker-2,broker-3

services:
  broker-1:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29092,CONTAINERS://broker-1:19092
    ports: ["127.0.0.1:29092:9092", "127.0.0.1:8081:8081"]
    volumes: ["broker-1:/var/lib/kafka/data"]

  broker-2:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29093,CONTAINERS://broker-2:19092
    ports: ["127.0.0.1:29093:9092"]
    volumes: ["broker-2:/var/lib/kafka/data"]

  broker-3:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:29094,CONTAINERS://broker-3:19092
    ports: ["127.0.0.1:29094:9092"]
    volumes: ["broker-3:/var/lib/kafka/data"]

volumes: {broker-1: {}, broker-2: {}, broker-3: {}}
