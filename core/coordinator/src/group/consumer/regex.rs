//! Topics by regular expression.
//!
//! An expression matches only what the member may describe whose request has it looked at, as in Kafka: the members of a group are
//! taken to have the same rights.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_metadata::{Image, Topic};
use highwater_security::acl::{Authorizer, Operation, Resource};
use highwater_wire::group_records::{ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue};
use highwater_wire::{ErrorCode, GroupRecord};

use super::Consumer;
use crate::group::Client;
use crate::pattern::Pattern;

/// The topics whose whole names match: as in Kafka, the broker's own are not left out.
fn matching_topics(regex: &str, image: &Image, client: &Client) -> Result<BTreeSet<String>, ErrorCode> {
    let may_see = |topic: &&Topic| {
        let decide = |it: Authorizer<'_>| {
            it.decide(&client.principal, client.peer, Operation::Describe, Resource::topic(&topic.name)).is_allowed()
        };
        image.authorizer().is_none_or(decide)
    };
    let topics = Pattern::new(regex)?.select(image.topics().filter(may_see), |topic| &topic.name)?;
    Ok(topics.into_iter().map(|topic| topic.name.to_string()).collect())
}

impl Consumer<'_, '_> {
    /// Looks for the topics of a regular expression, and records them if they have changed.
    pub(super) fn resolve(&mut self, regex: &str, client: &Client) -> Result<(), ErrorCode> {
        let image = self.draft.coordinator.image();
        let topics = matching_topics(regex, image, client)?;
        if self.group.resolved.get(regex).is_some_and(|known| **known == topics) {
            return Ok(());
        }
        let value = ConsumerGroupRegularExpressionValue {
            topics: topics.into_iter().collect(),
            version: image.offset().0,
            timestamp: self.draft.now.wall.0,
        };
        self.record_regex(regex, Some(value));
        Ok(())
    }

    /// Looks for the topics of all regular expressions of the group.
    pub(super) fn resolve_all(&mut self, client: &Client) {
        let known: Vec<Arc<str>> = self.group.resolved.keys().cloned().collect();
        for regex in known {
            // One that another version of the broker took is kept as it was resolved there.
            let _ = self.resolve(&regex, client);
        }
    }

    /// Forgets regular expressions that nobody uses any more.
    pub(super) fn remove_unused_regexes(&mut self) {
        let used: BTreeSet<Arc<str>> = self.group.members().filter_map(|member| member.regex.clone()).collect();
        let unused: Vec<Arc<str>> =
            self.group.resolved.keys().filter(|regex| !used.contains(*regex)).cloned().collect();
        for regex in unused {
            self.record_regex(&regex, None);
        }
    }

    fn record_regex(&mut self, regex: &str, value: Option<ConsumerGroupRegularExpressionValue>) {
        let key =
            ConsumerGroupRegularExpressionKey { group_id: self.id.to_string(), regular_expression: regex.to_owned() };
        self.record(GroupRecord::ConsumerGroupRegularExpression(key, value));
    }
}
