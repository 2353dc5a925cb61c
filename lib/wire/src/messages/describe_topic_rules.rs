//! Lists the rules for topics, and the topics that break them. Highwater's own.
//!
//! Rules are changed with IncrementalAlterConfigs, on a resource of the type [`RESOURCE_TYPE`] that is named by the
//! prefix.

use crate::{Message, Part};

/// The type of the configuration resource that holds the rules of one prefix. Kafka's types are powers of two.
pub const RESOURCE_TYPE: i8 = 100;

/// The request.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeTopicRulesRequest {
    /// Whether to check every topic.
    pub include_violations: bool,
}

/// The response to [`DescribeTopicRulesRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeTopicRulesResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The rules, by prefix and key.
    pub rules: Vec<TopicRule>,
    /// The violations by the topics that the caller may describe.
    pub violations: Vec<RuleViolation>,
}

/// One rule.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicRule {
    /// The prefix of the topics that it applies to; empty for all.
    pub prefix: String,
    /// Its key.
    pub key: String,
    /// Its value.
    pub value: String,
}

/// A rule that is broken.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct RuleViolation {
    /// The topic; null if the topics under the rule's prefix break it together.
    pub topic: Option<String>,
    /// The rule.
    pub rule: TopicRule,
    /// What the topic has instead.
    pub actual: String,
}
