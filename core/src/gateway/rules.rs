//! DescribeTopicRules, and what `cluster health` says about the rules for topics.

use highwater_security::acl::{Operation, Resource};
use highwater_wire::describe_topic_rules::{RuleViolation, TopicRule};
use highwater_wire::{DescribeTopicRulesRequest, DescribeTopicRulesResponse};

use super::call::Context;
use crate::metadata::rules::{Rule, Violation};

/// Handles DescribeTopicRules.
pub(super) fn describe(context: &mut Context<'_>, request: &DescribeTopicRulesRequest) -> DescribeTopicRulesResponse {
    if let Err(code) = context.require(Operation::DescribeConfigs, Resource::CLUSTER) {
        return DescribeTopicRulesResponse { error_code: code.code(), ..Default::default() };
    }

    let mut rules: Vec<_> = context.image.rules().iter().map(on_wire).collect();
    rules.sort_by(|left, right| left.prefix.cmp(&right.prefix));

    let violations = if request.include_violations { visible_violations(context) } else { Vec::new() };
    let violations = violations.iter().map(|violation| RuleViolation {
        topic: violation.topic.as_deref().map(str::to_owned),
        rule: on_wire(&violation.rule),
        actual: violation.actual(),
    });
    DescribeTopicRulesResponse { error_code: 0, rules, violations: violations.collect() }
}

/// The first violation, and the number of the others.
pub(super) fn warning(context: &Context<'_>) -> Option<String> {
    if !context.may(Operation::DescribeConfigs, Resource::CLUSTER) {
        return None;
    }
    match &visible_violations(context)[..] {
        [] => None,
        [only] => Some(only.to_string()),
        [first, others @ ..] => Some(format!("{first}; `highwater rule check` lists this and {} more", others.len())),
    }
}

fn visible_violations(context: &Context<'_>) -> Vec<Violation> {
    let mut violations = Violation::all(context.image);
    violations.retain(|violation| {
        violation.topic.as_deref().is_none_or(|topic| context.may(Operation::Describe, Resource::topic(topic)))
    });
    violations
}

fn on_wire(rule: &Rule) -> TopicRule {
    TopicRule { prefix: rule.prefix.to_string(), key: rule.key.to_owned(), value: rule.value.to_string() }
}
