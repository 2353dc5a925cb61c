# Brokers in the styles of Confluent's, Bitnami's and wurstmeister's images, which name different members of an ensemble.
services:
  keeper-1:
    image: highwater
    environment: {ZOOKEEPER_SERVER_ID: 1, ZOOKEEPER_SERVERS: "keeper-1:2888:3888;keeper-2:2888:3888"}
    healthcheck: {test: echo ruok | nc localhost 2181 | grep imok}

  keeper-2:
    image: highwater
    environment:
      ZOOKEEPER_SERVER_ID: 2
      ZOOKEEPER_SERVERS: keeper-1:2888:3888;keeper-2:2888:3888
      ZOOKEEPER_CLIENT_PORT: 2182

  one:
    image: highwater
    environment:
      KAFKA_BROKER_ID: 1
      KAFKA_ZOOKEEPER_CONNECT: keeper-1:2181/shop
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://one:9092
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1

  two:
    image: highwater
    volumes: ["two:/bitnami"]
    environment: [KAFKA_CFG_BROKER_ID=2, "KAFKA_CFG_ZOOKEEPER_CONNECT=keeper-2:2182/shop", ALLOW_PLAINTEXT_LISTENER=yes]

  three:
    image: highwater
    environment:
      KAFKA_ZOOKEEPER_CONNECT: keeper-2:2182,keeper-1:2181/shop
      KAFKA_ADVERTISED_HOST_NAME: three
      KAFKA_CREATE_TOPICS: prices:2:3:compact,visits:1:1

  init:
    image: highwater
    command: >
      sh -c 'cub zk-ready keeper-2:2182 30 && cub kafka-ready -z keeper-1:2181/shop 3 60 &&
      kafka-topics.sh --zookeeper=keeper-1:2181/shop --create --topic old --partitions 1 --replication-factor 3'

  schemas:
    image: highwater
    environment: {SCHEMA_REGISTRY_KAFKASTORE_CONNECTION_URL: "keeper-1:2181/shop"}

  capture:
    image: highwater
    environment: {BOOTSTRAP_SERVERS: "one:9092", CONFIG_STORAGE_TOPIC: configs, OFFSET_STORAGE_TOPIC: offsets}

volumes: {two: {}}
