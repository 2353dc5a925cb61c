//! `rule set|list|check|delete`.

use clap::Subcommand;
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{Target, admin};
use highwater_metadata::config::{RULE_KEYS, rule_key};
use highwater_program::terminal::table::Table;
use highwater_wire::DescribeTopicRulesResponse;
use highwater_wire::describe_topic_rules::{RuleViolation, TopicRule};
use serde_json::json;

use super::configs::Changes;
use super::error::{CliError, check};
use super::json;
use super::options::{ClientOptions, parse_pair};

/// Set rules for topics, and list the topics that break them.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Set rules for all topics, or for those with a prefix. Topics that already break one keep working.
    #[command(after_help = help_of_set())]
    Set {
        /// The rules.
        #[arg(required = true, value_name = "RULE=VALUE", value_parser = parse_pair)]
        rules: Vec<(String, String)>,
        /// Only for the topics whose names begin with this. The longest prefix that sets a rule applies.
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// List all rules.
    List {
        #[command(flatten)]
        client: ClientOptions,
    },
    /// List the topics that break a rule. Exits 0 if there is none, else 1.
    Check {
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Delete rules.
    #[command(after_help = "Example: highwater rule delete retention.ms.max --prefix shop-")]
    Delete {
        /// The rules to delete.
        #[arg(required = true, value_name = "RULE", value_parser = parse_key)]
        rules: Vec<String>,
        /// The prefix that they were set for.
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        client: ClientOptions,
    },
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Set { rules, prefix, client } => {
            Changes::new(rules, Vec::new()).apply(&mut client.session(), Resource::Rules(&prefix)).await
        }
        Command::List { client } => list(&client).await,
        Command::Check { client } => check_topics(&client).await,
        Command::Delete { rules, prefix, client } => delete(&client, rules, &prefix).await,
    }
}

async fn list(options: &ClientOptions) -> Result<(), CliError> {
    let mut table = Table::new(&["PREFIX", "RULE", "VALUE"]);
    for TopicRule { prefix, key, value } in describe(options, false).await?.rules {
        if options.json {
            json::print(&json!({ "prefix": prefix, "rule": key, "value": value }))?;
        }
        table.row(vec![shown(prefix), key, value]);
    }
    Ok(table.print_unless(options.json)?)
}

async fn check_topics(options: &ClientOptions) -> Result<(), CliError> {
    let violations = describe(options, true).await?.violations;
    let is_clean = violations.is_empty();

    let mut table = Table::new(&["TOPIC", "PREFIX", "RULE", "ACTUAL"]);
    for RuleViolation { topic, rule: TopicRule { prefix, key, value }, actual } in violations {
        if options.json {
            json::print(&json!({ "topic": topic, "prefix": prefix, "rule": key, "value": value, "actual": actual }))?;
        }
        table.row(vec![shown(topic.unwrap_or_default()), shown(prefix), format!("{key}={value}"), actual]);
    }
    table.print_unless(options.json)?;
    if is_clean { Ok(()) } else { Err(CliError::No) }
}

async fn delete(options: &ClientOptions, keys: Vec<String>, prefix: &str) -> Result<(), CliError> {
    let resource = Resource::Rules(prefix);
    let rules = describe(options, false).await?.rules;
    let is_set = |key: &&String| rules.iter().any(|rule| rule.prefix == prefix && rule.key == **key);
    if let Some(missing) = keys.iter().find(|key| !is_set(key)) {
        return Err(CliError::NotFound(format!("{resource} do not include {missing}; see `highwater rule list`")));
    }
    Changes::new(Vec::new(), keys).apply(&mut options.session(), resource).await
}

async fn describe(options: &ClientOptions, with_violations: bool) -> Result<DescribeTopicRulesResponse, CliError> {
    let response = options.session().call(Target::Any, admin::configs::describe_rules(with_violations)).await?;
    check("describe the rules for topics", response.error_code, &None)?;
    Ok(response)
}

/// A prefix or a topic's name, which is empty for all topics.
fn shown(name: String) -> String {
    if name.is_empty() { "(all)".to_owned() } else { name }
}

fn help_of_set() -> String {
    let rules: Vec<_> = RULE_KEYS.iter().map(|key| format!("  {}\n          {}\n", key.name, key.doc)).collect();
    format!("Rules:\n{}\nExample: highwater rule set replication.factor.min=3 sync.required=true", rules.concat())
}

fn parse_key(name: &str) -> Result<String, String> {
    let names: Vec<_> = RULE_KEYS.iter().map(|key| key.name).collect();
    rule_key(name).map(|key| key.name.to_owned()).ok_or_else(|| format!("valid rules: {}", names.join(", ")))
}
