//! The keys of Kafka, of its older versions and of its distributions for which Highwater has no key of its own.
//!
//! A value is rejected only if ignoring it could lose data or weaken security. A prefix covers a whole feature only if
//! a typo in one of its keys is harmless. The suite `broker-keys` checks that no key of Kafka is missing.

/// Keys that are treated alike.
#[derive(Clone, Copy, Debug)]
pub struct KafkaKeys {
    /// Their names, in which one `*` may stand for any text.
    pub names: &'static [&'static str],
    /// The only values that are accepted, besides an empty one; `None` accepts all.
    pub harmless: Option<&'static [&'static str]>,
    /// Why they have no effect, and what to use instead.
    pub reason: &'static str,
}

const INT_MAX: &str = "2147483647";
const LONG_MAX: &str = "9223372036854775807";

/// All of them. The first row that matches a name applies.
pub const KAFKA_KEYS: &[KafkaKeys] = &[
    only(
        &["alter.config.policy.class.name", "create.topic.policy.class.name"],
        &[],
        "Highwater loads no Java classes, so the policy would not be enforced. Set rules with `highwater rule`.",
    ),
    only(
        &["client.quota.callback.class"],
        &[],
        "Highwater loads no Java classes, so its quotas would not be enforced. Set quotas with `highwater quota`.",
    ),
    only(
        &["principal.builder.class"],
        &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"],
        "Highwater loads no Java classes, so ACLs would apply to other principals. Use ssl.principal.mapping.rules.",
    ),
    only(
        &["sasl.oauthbearer.jwt.validator.class"],
        &[
            "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
            "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
        ],
        "Highwater loads no Java classes, so the validator's own checks of a token would be skipped.",
    ),
    only(
        &["security.providers", "ssl.engine.factory.class"],
        &["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"],
        "Highwater loads no Java classes, and always uses its built-in cryptography.",
    ),
    only(
        &["config.providers"],
        &[],
        "Highwater does not resolve placeholders, and would take one for the password itself. Pass such values in \
         HIGHWATER_* environment variables.",
    ),
    only(
        &["log.cleaner.enable"],
        &["true"],
        "Highwater always compacts topics with cleanup.policy=compact, which removes their older values.",
    ),
    only(
        &["max.connections.per.ip.overrides", "max.connection.creation.rate", "listener.name.*.max.connections"],
        &[INT_MAX],
        "Highwater would not enforce this limit. It has max.connections and max.connections.per.ip.",
    ),
    only(
        &["max.decompressed.message.bytes"],
        &["2147483639"],
        "Highwater would not enforce this limit on a record. It limits a whole batch to 256 MiB after decompression.",
    ),
    only(
        &["quota.consumer.default", "quota.producer.default"],
        &[LONG_MAX],
        "Highwater would not enforce this quota. Set a default quota with `highwater quota`.",
    ),
    only(
        &["confluent.log.placement.constraints"],
        &[],
        "Highwater would not place replicas as it demands. It spreads them over the racks in broker.rack.",
    ),
    only(
        &["confluent.*.schema.validation", "confluent.security.event.logger.enable"],
        &["false"],
        "Highwater validates schemas by topic keys, not by broker keys, and has an audit log of its own.",
    ),
    only(
        &["create.topics"],
        &[],
        "Highwater creates no topics at startup, and automatic creation would not give them these settings. Use \
         `highwater topic create`.",
    ),
    any(
        &["group.share.*", "share.coordinator.*", "share.fetch.*"],
        "A share group's own coordinator stores its state, and assigns at each heartbeat.",
    ),
    any(&["group.streams.*"], "Streams groups are not supported."),
    any(
        &[
            "remote.fetch.*",
            "remote.list.*",
            "remote.log.*",
            "rlmm.config.*",
            "rsm.config.*",
            "log.remote.copy.lag.*",
            "follower.fetch.last.tiered.*",
        ],
        "Tiered storage is built in, and needs no plug-in. Name the store in remote.storage.url.",
    ),
    any(
        &["alter.log.dirs.*", "cordoned.log.dirs", "log.dir.failure.timeout.ms", "num.replica.alter.log.dirs.threads"],
        "A node has one data directory.",
    ),
    any(
        &["metadata.log.dir"],
        "The metadata log is in the data directory. This key names that directory if log.dirs is not set.",
    ),
    any(
        &[
            "controller.performance.*",
            "controller.quorum.auto.join.enable",
            "controller.quorum.fetch.max.bytes",
            "controller.quorum.fetch.snapshot.max.bytes",
            "controller.quota.window.*",
            "internal.metadata.*",
            "metadata.log.max.*",
            "unclean.leader.election.interval.ms",
        ],
        "They tune Kafka's controller, which works differently.",
    ),
    any(
        &[
            "group.consumer.assignment.interval.ms",
            "group.consumer.*.assignment.interval.ms",
            "group.consumer.assignor.offload.enable",
            "group.consumer.assignors",
            "group.consumer.regex.refresh.interval.ms",
            "group.coordinator.*",
            "offsets.topic.compression.codec",
        ],
        "The classic and consumer protocols and the assignors uniform and range are always enabled, and assignments \
         are computed at once.",
    ),
    any(
        &[
            "add.partitions.to.txn.*",
            "producer.id.expiration.check.interval.ms",
            "transaction.partition.verification.enable",
            "transaction.two.phase.commit.enable",
        ],
        "Transactional writes are always verified, and two-phase commit is not supported.",
    ),
    any(&["controlled.shutdown.*"], "A broker always hands over its partitions before it stops."),
    any(
        &[
            "early.start.listeners",
            "listener.name.*.num.network.threads",
            "log.initial.task.delay.ms",
            "max.request.partition.size.limit",
            "queued.max.request.bytes",
            "sasl.server.max.receive.size",
            "server.max.startup.time.ms",
            "socket.connection.setup.timeout.*",
            "unstable.*",
        ],
        "Highwater has fixed limits and a fixed order of startup.",
    ),
    any(
        &[
            "auto.include.jmx.reporter",
            "kafka.csv.metrics.*",
            "kafka.metrics.*",
            "metric.reporters",
            "metrics.recording.level",
            "telemetry.max.bytes",
        ],
        "Metrics are served in Prometheus format at metrics.listener.",
    ),
    any(&["sasl.kerberos.*"], "Kerberos (GSSAPI) is not supported."),
    any(
        &[
            "sasl.client.callback.handler.class",
            "sasl.login.*",
            "sasl.oauthbearer.assertion.*",
            "sasl.oauthbearer.client.credentials.*",
            "sasl.oauthbearer.header.urlencode",
            "sasl.oauthbearer.jwt.retriever.class",
            "sasl.oauthbearer.scope",
            "sasl.oauthbearer.token.endpoint.url",
        ],
        "Nodes authenticate to each other with a certificate or a password, and fetch no tokens.",
    ),
    any(
        &["sasl.oauthbearer.allow.unverified.audience", "sasl.oauthbearer.allow.unverified.issuer"],
        "The audience and the issuer of a token are always verified, so OAUTHBEARER needs both expected values.",
    ),
    any(
        &["sasl.mechanism.controller.protocol"],
        "It applies only if the controller listener uses SASL, and then takes precedence over \
         sasl.mechanism.inter.broker.protocol.",
    ),
    any(
        &["sasl.oauthbearer.jwks.endpoint.retry.*", "ssl.allow.dn.changes", "ssl.allow.san.changes"],
        "Signing keys and certificates are reloaded automatically.",
    ),
    any(
        &["zookeeper.*"],
        "There is no ZooKeeper mode. zookeeper.connect is rejected where it is all that would connect several brokers.",
    ),
    any(
        &["advertised.host.name", "advertised.port", "host.name", "port"],
        "They apply only if neither listeners nor advertised.listeners is set.",
    ),
    any(
        &[
            "broker.id.generation.enable",
            "control.plane.listener.name",
            "leader.imbalance.per.broker.percentage",
            "log.cleanup.interval.mins",
            "log.message.downconversion.enable",
            "log.message.format.version",
            "offsets.commit.required.acks",
            "password.encoder.*",
            "replica.lag.max.messages",
            "reserved.broker.max.id",
        ],
        "Kafka 4 has removed them too.",
    ),
    any(
        &["bootstrap.servers", "fetch.message.max.bytes", "max.partition.fetch.bytes", "max.request.size"],
        "They configure clients. Kafka's brokers ignore them too.",
    ),
    any(
        &["config.providers.*", "confluent.*", "cruise.control.*", "kafka.rest.*", "ldap.*"],
        "They configure plug-ins of Kafka and of its distributions.",
    ),
];

const fn any(names: &'static [&'static str], reason: &'static str) -> KafkaKeys {
    KafkaKeys { names, harmless: None, reason }
}

const fn only(names: &'static [&'static str], harmless: &'static [&'static str], reason: &'static str) -> KafkaKeys {
    KafkaKeys { names, harmless: Some(harmless), reason }
}

impl KafkaKeys {
    /// The row of a key, which may have a listener's prefix.
    pub(in crate::config) fn of(key: &str) -> Option<&'static Self> {
        // The name of a listener can contain dots, and may be followed by that of a mechanism.
        let prefixed = key.strip_prefix("listener.name.").unwrap_or_default();
        let mut names = [key].into_iter().chain(prefixed.match_indices('.').map(|(at, _)| &prefixed[at + 1..]));
        names.find_map(|name| KAFKA_KEYS.iter().find(|row| row.names.iter().any(|pattern| matches(pattern, name))))
    }

    pub(super) fn accepts(&self, value: &str) -> bool {
        let is_among = |values: &[&str]| values.iter().any(|harmless| harmless.eq_ignore_ascii_case(value));
        value.is_empty() || self.harmless.is_none_or(is_among)
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        Some((before, after)) => name.strip_prefix(before).is_some_and(|rest| rest.ends_with(after)),
        None => pattern == name,
    }
}
