//! The keys of a producer.

use highwater_client_machine::{Acks, ClientConfig, Operation, Partitioner, ProducerHandle, TransactionalConfig};

use crate::typed::spellings::librdkafka_key;
use crate::{Config, Connector, Error, Session};

/// The only producer of a session.
pub(super) const PRODUCER: ProducerHandle = ProducerHandle(0);

const PARTITIONERS: &[(&str, Partitioner)] = &[
    ("murmur2_random", Partitioner::Murmur2Random),
    ("murmur2", Partitioner::Murmur2),
    ("consistent_random", Partitioner::ConsistentRandom),
    ("consistent", Partitioner::Consistent),
    ("fnv1a_random", Partitioner::Fnv1aRandom),
    ("fnv1a", Partitioner::Fnv1a),
    ("random", Partitioner::Random),
];

#[derive(Debug)]
pub(super) struct Settings {
    client: ClientConfig,
    connector: Connector,
    /// `buffer.memory`, which the producer enforces before its session.
    pub buffer_bytes: u32,
    /// `message.max.bytes`.
    pub record_bytes_max: usize,
    /// Whether records wait for the first connection, rather than fail when no broker accepts one.
    pub waits_for_brokers: bool,
}

impl Settings {
    pub fn parse(config: &Config) -> Result<Self, Error> {
        check_partitioner_is_known(config)?;
        let config = config.translated()?;
        let default_class = "org.apache.kafka.clients.producer.internals.DefaultPartitioner";
        config.refuse("partitioner.class", &[default_class], "set partitioner, or each record's partition")?;
        config.refuse("enable.gapless.guarantee", &["false"], "use a transaction")?;
        config.refuse("queuing.strategy", &["fifo"], "records are sent in order")?;

        let (mut client, connector) = config.resolve()?;
        let producer = &mut client.producer;
        let timeout = config.duration("transaction.timeout.ms", 60_000)?;
        if let Some(id) = config.get("transactional.id") {
            producer.acks = Acks::All;
            producer.idempotent = true;
            producer.transactional = Some(TransactionalConfig { id: id.to_owned(), timeout, bumps_epochs: true });
        }
        if config.flag("enable.idempotence", false)? && !producer.idempotent {
            config.refuse("enable.idempotence", &[], "it needs acks=all")?;
        }

        let ignores_keys = config.flag("partitioner.ignore.keys", false)?;
        let partitioner = config.choice("partitioner", PARTITIONERS)?.unwrap_or_default();
        producer.partitioner = if ignores_keys { Partitioner::Random } else { partitioner };
        let buffer_bytes = std::mem::replace(&mut producer.buffer_bytes_max, usize::MAX / 2);
        Ok(Self {
            buffer_bytes: buffer_bytes.min(i32::MAX as usize) as u32,
            record_bytes_max: config.positive("message.max.bytes")?.map_or(usize::MAX, |bytes| bytes as usize),
            waits_for_brokers: config.get("delivery.timeout.ms").is_some(),
            client,
            connector,
        })
    }

    pub fn is_transactional(&self) -> bool {
        self.client.producer.transactional.is_some()
    }

    pub fn new_session(&mut self) -> Result<Session, Error> {
        // SASL nonces are derived from the seed.
        self.client.seed = crate::typed::config::random_seed()?;
        let mut session = Session::with_connector(&self.client, self.connector.clone());
        session.operate([Operation::AddProducer { producer: PRODUCER, config: self.client.producer.clone() }]);
        Ok(session)
    }
}

/// Fails for a configuration that was written for librdkafka and names no partitioner. Java's default and librdkafka's
/// put a key into different partitions, and either may have placed the topic's earlier records.
fn check_partitioner_is_known(config: &Config) -> Result<(), Error> {
    let is_named = config.get("partitioner").is_some() || config.get("partitioner.class").is_some();
    if is_named || config.flag("partitioner.ignore.keys", false)? {
        return Ok(());
    }
    let Some(key) = librdkafka_key(config.keys()) else { return Ok(()) };
    Err(Error::Config(format!(
        "{key} is librdkafka's key, and its default partitioner differs from Java's: set \
         partitioner=consistent_random to place keys as librdkafka does, or partitioner=murmur2_random as Java does"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(key: &str, value: &str) -> Result<Settings, Error> {
        Settings::parse(&Config::new("broker").set("acks", 1).set(key, value))
    }

    #[test]
    fn a_key_that_would_change_placement_or_delivery_is_refused_by_name() {
        for (key, value) in [
            ("partitioner.class", "com.example.Partitioner"),
            ("partitioner", "modulo"),
            ("enable.gapless.guarantee", "true"),
            ("queuing.strategy", "lifo"),
            ("enable.idempotence", "true"),
        ] {
            assert!(matches!(parse(key, value), Err(Error::Config(message)) if message.contains(key)), "{key}");
        }
    }

    #[test]
    fn a_configuration_for_librdkafka_must_name_its_partitioner() {
        let config = Config::new("broker").set("message.timeout.ms", 5000);
        assert!(matches!(Settings::parse(&config), Err(Error::Config(message)) if message.contains("partitioner=")));
        assert!(Settings::parse(&config.set("partitioner", "consistent_random")).is_ok());
        assert!(parse("delivery.timeout.ms", "5000").is_ok());
    }

    #[test]
    fn a_value_that_describes_this_producer_is_accepted() {
        for (key, value) in [
            ("partitioner.class", "org.apache.kafka.clients.producer.internals.DefaultPartitioner"),
            ("enable.gapless.guarantee", "false"),
            ("queuing.strategy", "fifo"),
            ("enable.idempotence", "false"),
        ] {
            assert!(parse(key, value).is_ok(), "{key}");
        }
        assert!(Settings::parse(&Config::new("broker").set("enable.idempotence", true)).is_ok());
    }
}
