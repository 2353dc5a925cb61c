# One broker with the console, Connect and SQL, for development: nothing is authenticated, so the ports are published on
# loopback only. Kafka is at localhost:9092, and the console at http://localhost:8081.
name: highwater

x-image: &image
  image: highwater
  pull_policy: never

services:
  broker:
    <<: *image
    environment:
      KAFKA_LISTENERS: HOST://:9092,CONTAINERS://:19092
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,CONTAINERS://broker:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,CONTAINERS:PLAINTEXT
      HIGHWATER_HTTP_LISTENERS: http://0.0.0.0:8081
      HIGHWATER_HTTP_ALLOWED_HOSTS: broker
      HIGHWATER_HTTP_CONSOLE_CONNECT_URL: http://connect:8083
      HIGHWATER_HTTP_CONSOLE_SQL_URL: http://sql:8088
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8081:8081"]
    volumes: ["broker:/var/lib/kafka/data"]
    stop_grace_period: 45s

  connect:
    <<: *image
    command:
      - connect
      - run
      - --set=bootstrap.servers=broker:19092
      - --set=group.id=connect
      - --set=listeners=http://0.0.0.0:8083
      - --set=http.allowed.hosts=connect
      - --set=unsafe.allow.unauthenticated.rest=true
    healthcheck: {test: [CMD, is-ready, "8083"]}
    ports: ["127.0.0.1:8083:8083"]
    volumes: ["connect:/var/lib/kafka/data"]
    depends_on: {broker: {condition: service_healthy}}

  sql:
    <<: *image
    command:
      - sql
      - serve
      - --set=bootstrap.servers=broker:19092
      - --set=listeners=http://0.0.0.0:8088
      - --set=ksql.advertised.listener=http://sql:8088
      - --set=postgres.listener=0.0.0.0:5433
      - --set=ksql.schema.registry.url=http://broker:8081
      - --set=ksql.connect.url=http://connect:8083
      - --set=http.allowed.hosts=sql
      - --set=unsafe.allow.unauthenticated.rest=true
    healthcheck: {test: [CMD, is-ready, "8088"]}
    ports: ["127.0.0.1:8088:8088", "127.0.0.1:5433:5433"]
    volumes: ["sql:/var/lib/kafka/data"]
    depends_on: {broker: {condition: service_healthy}}

volumes: {broker: {}, connect: {}, sql: {}}
