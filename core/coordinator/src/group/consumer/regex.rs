//! Subscriptions by regular expression.
//!
//! As in Kafka, an expression matches only the topics that the member whose request triggers the resolution may
//! describe. All members of a group are assumed to have the same permissions.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_metadata::{Image, Topic};
use highwater_security::acl::{Authorizer, Operation, Resource};
use highwater_wire::group_records::{ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue};
use highwater_wire::{ErrorCode, GroupRecord};

use super::Consumer;
use crate::group::Client;
use crate::pattern::Pattern;

/// The topics whose whole names match. As in Kafka, internal topics are included.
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
    /// Resolves a regular expression, and records its topics if they have changed.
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

    /// Whether the group's topics for a regular expression are those of the current metadata.
    pub(super) fn is_resolved(&self, regex: &str) -> bool {
        let seen = self.draft.coordinator.group(&self.id).and_then(|group| group.seen);
        self.group.resolved.contains_key(regex)
            && seen.is_some_and(|seen| seen.image == self.draft.coordinator.image().offset())
    }

    /// Resolves all regular expressions of the group.
    pub(super) fn resolve_all(&mut self, client: &Client) {
        let known: Vec<Arc<str>> = self.group.resolved.keys().cloned().collect();
        for regex in known {
            // An expression that only another broker version accepts keeps its previous topics.
            let _ = self.resolve(&regex, client);
        }
    }

    /// Removes the regular expressions that no member uses.
    pub(super) fn remove_unused_regexes(&mut self) {
        let subscriptions = self.group.totals.subscriptions.iter();
        let used: BTreeSet<Arc<str>> = subscriptions.filter_map(|((_, regex), _)| regex.clone()).collect();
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
