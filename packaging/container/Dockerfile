# From the root of the repository:
#   docker build -f packaging/container/Dockerfile --build-arg HIGHWATER_COMMIT=$(git rev-parse --short HEAD) -t highwater .
FROM rust:1.95-bookworm AS build
WORKDIR /source
COPY . .
ARG HIGHWATER_COMMIT
RUN cargo build --release --locked --workspace --bin highwater --bin highwater-connect --bin highwater-sql
RUN packaging/licences.py highwater highwater-connect highwater-sql > THIRD-PARTY-LICENSES

FROM debian:bookworm-slim
# Health checks and init containers call curl, nc and wget.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates curl netcat-openbsd wget \
    && rm -rf /var/lib/apt/lists/*
# The user id and the data directory are those of Kafka's images, so that the mounts of their compose files fit.
RUN useradd --uid 1000 --user-group --create-home highwater && install -d -o 1000 -g 0 -m 770 /var/lib/kafka/data
COPY --from=build /source/target/release/highwater /source/target/release/highwater-connect /source/target/release/highwater-sql /usr/local/bin/
COPY --from=build /source/LICENSE /source/THIRD-PARTY-LICENSES /usr/share/doc/highwater/
COPY packaging/container/is-ready /usr/local/bin/
COPY packaging/container/kafka-layout packaging/container/kafka-scripts /usr/local/libexec/
RUN /usr/local/libexec/kafka-layout
ENV HIGHWATER_KAFKA_ENV=true
ENV KAFKA_LOG_DIRS=/var/lib/kafka/data
USER 1000:1000
WORKDIR /var/lib/kafka/data
VOLUME /var/lib/kafka/data
EXPOSE 9092 8081 9404
HEALTHCHECK --interval=5s --start-period=60s CMD ["highwater", "container", "health"]
ENTRYPOINT ["highwater", "container", "run", "--"]
