//! The data keys of encrypted topics.

use highwater_base::ids::KeyVersion;
use highwater_metadata::TopicKeys;

use super::*;

const TOPIC: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;

const OLD: &str = "1111111111111111111111111111111111111111111111111111111111111111";
const NEW: &str = "2222222222222222222222222222222222222222222222222222222222222222";

impl Harness {
    /// A controller whose own broker has the same master keys.
    fn with_keys(keys: &[&str], pairs: &[(&str, &str)]) -> Self {
        let mut harness = Self::new(&[&[("encryption.master.keys", keys.join(",").as_str())], pairs].concat());
        harness.restart(1, keys);
        harness
    }

    fn restart(&mut self, broker: i32, keys: &[&str]) {
        let (id, keys) = (broker.to_string(), keys.join(","));
        let pairs = [("node.id", id.as_str(), "the test"), ("encryption.master.keys", &keys, "the test")];
        let incarnation = Incarnation(self.log.len() as u128);
        self.decide(&Request::Register(Registration::new(&BrokerConfig::from_pairs(pairs).unwrap(), incarnation, 77)));
    }

    fn create_encrypted(&mut self, name: &str) -> (ErrorCode, String) {
        self.create_one(configured(name, &[("encryption", Some("on"))]))
    }

    fn keys(&self, topic: &str) -> Option<TopicKeys> {
        self.image().topic(topic).unwrap().keys.as_deref().cloned()
    }

    /// For each key of a topic, whether the master key that the controller prefers has wrapped it.
    fn under_first(&self, topic: &str) -> Vec<bool> {
        let first = self.image().broker_config().encryption.master_keys.iter().next().unwrap().id();
        self.keys(topic).unwrap().iter().map(|(record, _)| record.master_key_id == first.0).collect()
    }
}

#[track_caller]
fn assert_refused((code, message): (ErrorCode, String), words: &str) {
    assert!(code == ErrorCode::InvalidConfig && message.contains(words), "{code:?}: {message}");
}

#[test]
fn a_topic_is_encrypted_only_where_every_broker_has_the_master_key() {
    assert_refused(Harness::new(&[]).create_encrypted("t"), "the controller, was started without one");
    let mut harness = Harness::with_keys(&[OLD], &[]);
    harness.register(2, 1);
    assert_refused(harness.create_encrypted("t"), "broker 2 was started without the master key");
    harness.restart(2, &[NEW, OLD]);
    assert_eq!((harness.create_encrypted("t"), harness.create_encrypted("u")), (ok(), ok()));
    let key = |topic| harness.keys(topic).unwrap().of_partition(PartitionIndex(0)).keys[&KeyVersion(1)].clone();
    assert_ne!(key("t"), key("u"));
}

#[test]
fn a_topic_stays_as_it_was_made_whatever_is_altered() {
    let mut harness = Harness::with_keys(&[OLD], &[("encryption.new.topics", "true")]);
    assert_eq!(harness.create_one(topic("secret", 1, 1)), ok());
    assert_eq!(harness.create_one(configured("plain", &[("encryption", Some("off"))])), ok());
    for (topic, change, words) in [
        ("secret", (SET, "encryption", Some("off")), "cannot be changed"),
        ("secret", (DELETE, "encryption", None), "cannot be changed"),
        ("plain", (SET, "encryption", Some("on")), "cannot be changed"),
        ("plain", (SET, "encryption.key.version", Some("2")), "only an encrypted topic"),
    ] {
        assert_refused(harness.change(TOPIC, topic, &[change]), words);
    }
    assert_eq!(harness.replace(TOPIC, "secret", &[("retention.ms", Some("1"))]), ok());
    assert_eq!(harness.topic_configs("secret"), "encryption=on retention.ms=1");
    assert_eq!((harness.keys("secret").is_some(), harness.keys("plain")), (true, None));
}

#[test]
fn a_new_data_key_leaves_the_old_ones_and_no_version_comes_twice() {
    let mut harness = Harness::with_keys(&[OLD], &[]);
    harness.create_encrypted("t");
    assert_eq!(harness.change(TOPIC, "t", &[(SET, "encryption.key.version", Some("7"))]), ok());
    assert_refused(harness.change(TOPIC, "t", &[(SET, "encryption.key.version", Some("6"))]), "cannot be decreased");
    assert_refused(harness.change(TOPIC, "t", &[(DELETE, "encryption.key.version", None)]), "cannot be decreased");
    let versions: Vec<_> = harness.keys("t").unwrap().iter().map(|(record, _)| record.version).collect();
    assert_eq!((versions, harness.image().data_key_count(), harness.image().keys_retired_at()), (vec![1, 7], 2, None));
    harness.delete(vec![by_name("t")]);
    assert_eq!((harness.image().data_key_count(), harness.image().keys_retired_at().is_some()), (0, true));
}

#[test]
fn keys_are_wrapped_anew_when_the_last_broker_prefers_the_new_master_key() {
    let mut harness = Harness::with_keys(&[NEW, OLD], &[]);
    harness.restart(2, &[OLD]);
    harness.create_encrypted("t");
    let before = harness.keys("t").unwrap().of_partition(PartitionIndex(0));
    harness.restart(2, &[OLD, NEW]);
    assert_eq!((harness.under_first("t"), harness.image().keys_retired_at()), (vec![false], None));
    harness.restart(2, &[NEW, OLD]);
    assert_eq!((harness.under_first("t"), harness.image().keys_retired_at().is_some()), (vec![true], true));

    let seen_with = |key| {
        let config = Arc::new(BrokerConfig::from_pairs([("encryption.master.keys", key, "the test")]).unwrap());
        let image = Image::from_snapshot(config, harness.image().offset(), &harness.image().to_records());
        assert_eq!(image.keys_retired_at(), harness.image().keys_retired_at());
        image.topic("t").unwrap().keys.clone().unwrap()
    };
    assert_eq!(seen_with(NEW).of_partition(PartitionIndex(0)), before);
    assert!(seen_with(OLD).missing_master_key().is_some());
}
