//! One line of a conversation: a verb, and options as `key=value` or `flag`.

use std::collections::BTreeMap;
use std::str::FromStr;

use highwater_wire::{AnyRequest, ApiVersionsRequest, ListConfigResourcesRequest, Uuid};

use super::{GROUP, GROUP_RESOURCE, MEMBERS, TOPIC};
use crate::model::Model;
use crate::step::{Damage, Step};

/// A parsed line. Reading an option removes it, so that a misspelled one is noticed.
pub(super) struct Command<'a> {
    verb: &'a str,
    options: BTreeMap<&'a str, &'a str>,
    pub model: &'a Model,
    pub group: String,
    pub member: String,
    pub topic: String,
    pub partition: i32,
}

impl<'a> Command<'a> {
    pub fn parse(line: &'a str, model: &'a Model) -> Self {
        let mut words = line.split_whitespace();
        let verb = words.next().expect("a command is not empty");
        let mut options: BTreeMap<_, _> = words.map(|word| word.split_once('=').unwrap_or((word, ""))).collect();
        Self {
            verb,
            model,
            group: options.remove("group").unwrap_or(GROUP).to_owned(),
            member: options.remove("member").unwrap_or(MEMBERS[0]).to_owned(),
            topic: options.remove("topic").unwrap_or(TOPIC).to_owned(),
            partition: options.remove("partition").map_or(0, number),
            options,
        }
    }

    pub fn step(mut self, number: u32) -> Step {
        let request = self.request();
        let version = self.number("version", *request.key().versions().end());
        assert!(self.options.is_empty(), "step {number}: {} has no options {:?}", self.verb, self.options);

        // Both brokers close the connection at a truncated header.
        let damage = (self.verb == "disconnect").then_some(Damage::Cut(3));
        Step { number, version, request, damage }
    }

    pub fn text(&mut self, key: &str) -> Option<String> {
        self.options.remove(key).map(str::to_owned)
    }

    pub fn list(&mut self, key: &str) -> Option<Vec<String>> {
        self.options.remove(key).map(|list| list.split_terminator(',').map(str::to_owned).collect())
    }

    pub fn flag(&mut self, key: &str) -> bool {
        self.options.remove(key).is_some()
    }

    pub fn number<T: FromStr>(&mut self, key: &str, default: T) -> T {
        self.options.remove(key).map_or(default, number)
    }

    /// The topic's id. For a topic that does not exist, that of the last deleted one or an unknown one.
    pub fn topic_id(&self) -> Uuid {
        let known = self.model.topics.get(&self.topic).and_then(|topic| topic.id);
        known.or(self.model.deleted.last().copied()).unwrap_or(Uuid(0xdead_beef))
    }

    fn request(&mut self) -> AnyRequest {
        match self.verb {
            "create" => self.create_topic().into(),
            "delete-topic" => self.delete_topic().into(),
            "delete-records" => self.delete_records().into(),
            "produce" => self.produce().into(),
            "read" => self.read().into(),
            "begin" => Self::init_producer().into(),
            "end" => self.end_transaction().into(),
            "fetch" => self.share_fetch().into(),
            "ack" => self.share_acknowledge().into(),
            "disconnect" => ApiVersionsRequest::default().into(),
            "heartbeat" => self.heartbeat().into(),
            "offsets" => self.describe_offsets().into(),
            "reset" => self.alter_offsets().into(),
            "delete-offsets" => self.delete_offsets().into(),
            "configure" => self.configure().into(),
            "describe-config" => self.describe_config().into(),
            "list-configured" => ListConfigResourcesRequest { resource_types: vec![GROUP_RESOURCE] }.into(),
            "deny" => self.deny().into(),
            "classic-join" => self.classic_join().into(),
            "consumer-heartbeat" => self.consumer_heartbeat().into(),
            "commit" => self.commit().into(),
            "commit-in-transaction" => self.commit_in_transaction().into(),
            verb => self.about_group(verb),
        }
    }
}

pub(super) fn number<T: FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| panic!("{text:?} is not a number"))
}
