//! Finds the encryption rules that apply to a writer: in the latest versions of its subjects, and in their configurations.
//!
//! An earlier version, or another subject's, may have the same fields without the rules. So the written schema's own
//! rules do not suffice.

use std::collections::{BTreeSet, VecDeque};

use highwater_http::Method;
use highwater_http::percent::encode;
use serde_json::Value;

use super::{Call, RegistryClient, RegistryError, Transport};

/// The most subjects of one schema that are searched.
const SUBJECTS_MAX: usize = 64;

/// One search. The caller sends each [call](Self::next_call) until there is none.
#[derive(Debug)]
pub struct RulesSearch {
    steps: VecDeque<Step>,
    has_found: bool,
}

#[derive(Debug)]
enum Step {
    /// The subjects that have a schema. It is chosen for the topic of `subject`.
    Usages {
        id: i32,
        subject: String,
    },
    Latest {
        subject: String,
    },
    Configuration {
        subject: String,
        latest_rule_set: Value,
    },
}

impl RulesSearch {
    /// `id` is that of a schema that the user has chosen, which may be another subject's.
    pub fn new(subject: &str, id: Option<i32>) -> Self {
        let mut steps = VecDeque::from([Step::Latest { subject: subject.to_owned() }]);
        steps.extend(id.map(|id| Step::Usages { id, subject: subject.to_owned() }));
        Self { steps, has_found: false }
    }

    /// The next request. Its result is null for what does not exist.
    pub fn next_call(&self) -> Option<Call<Value>> {
        let (target, recover): (_, fn(&RegistryError) -> _) = match self.steps.front().filter(|_| !self.has_found)? {
            Step::Usages { id, subject } => (Call::usages(*id, subject).target, null_if_hidden),
            Step::Latest { subject } => (format!("/subjects/{}/versions/latest", encode(subject)), null_if_missing),
            Step::Configuration { subject, .. } => {
                (format!("/config/{}?defaultToGlobal=true", encode(subject)), null_if_hidden)
            }
        };
        Some(Call::new(Method::Get, &target, None).recovering(recover))
    }

    /// Takes the result of the last call.
    pub fn handle_response(&mut self, response: &Value) {
        match self.steps.pop_front() {
            Some(Step::Usages { subject, .. }) => {
                let others = other_subjects(response, &subject).into_iter().take(SUBJECTS_MAX);
                self.steps.extend(others.map(|other| Step::Latest { subject: other.to_owned() }));
            }
            Some(Step::Latest { subject }) => {
                // An alias has a configuration, and so has its target.
                let target = response["subject"].as_str().filter(|target| *target != subject).map(str::to_owned);
                for subject in target.into_iter().chain([subject]) {
                    self.steps
                        .push_front(Step::Configuration { subject, latest_rule_set: response["ruleSet"].clone() });
                }
            }
            Some(Step::Configuration { latest_rule_set, .. }) => {
                let stated = || rules(&latest_rule_set).chain(rules(&response["overrideRuleSet"]));
                let is_replaced = |default: &Value| stated().any(|rule| rule["name"] == default["name"]);
                let defaults = rules(&response["defaultRuleSet"]).filter(|default| !is_replaced(default));
                self.has_found = stated().chain(defaults).any(is_encryption);
            }
            None => {}
        }
    }

    /// Whether an enabled encryption rule has been found.
    pub fn has_found(&self) -> bool {
        self.has_found
    }
}

impl<T: Transport> RegistryClient<T> {
    /// Runs a [`RulesSearch`].
    pub fn has_encryption_rules(&self, subject: &str, id: Option<i32>) -> Result<bool, RegistryError> {
        let mut search = RulesSearch::new(subject, id);
        while let Some(call) = search.next_call() {
            search.handle_response(&self.send(&call)?);
        }
        Ok(search.has_found())
    }
}

/// Whether a rule set has an enabled encryption rule.
pub(super) fn asks_for_encryption(rule_set: &Value) -> bool {
    rules(rule_set).any(is_encryption)
}

/// The subjects of a schema, unless the topic's own has it. Then the others merely share its text.
fn other_subjects<'a>(usages: &'a Value, own: &str) -> BTreeSet<&'a str> {
    let subjects: BTreeSet<_> =
        usages.as_array().into_iter().flatten().filter_map(|it| it["subject"].as_str()).collect();
    if subjects.contains(own) { BTreeSet::new() } else { subjects }
}

fn rules(rule_set: &Value) -> impl Iterator<Item = &Value> {
    ["domainRules", "encodingRules"].into_iter().filter_map(|list| rule_set[list].as_array()).flatten()
}

fn is_encryption(rule: &Value) -> bool {
    let kind = rule["type"].as_str().unwrap_or_default();
    rule["disabled"] != true && kind.to_ascii_uppercase().starts_with("ENCRYPT")
}

fn null_if_missing(error: &RegistryError) -> Option<Value> {
    (error.code()?.status() == 404).then_some(Value::Null)
}

/// Other registries have separate permissions for these routes, which writers need not have.
fn null_if_hidden(error: &RegistryError) -> Option<Value> {
    matches!(error.code()?.status(), 401 | 403 | 404).then_some(Value::Null)
}
