//! `broker describe|alter`: the configuration of running brokers.

use clap::Subcommand;
use highwater_client_machine::Target;
use highwater_client_machine::admin::configs::Resource;
use highwater_program::terminal::table::{Table, print_line};
use highwater_wire::describe_configs::DescribeConfigsResourceResult;
use serde::Serialize;

use crate::admin::{Admin, Broker};
use crate::configs::{self, ChangedRow, Changes};
use crate::error::CliError;
use crate::json;
use crate::options::{ClientOptions, usage};

/// The source of a key that nobody has set.
const DEFAULT: &str = "default";

/// The subcommands of `broker` for its configuration.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the configuration keys that are set on brokers, and where each is set.
    Describe {
        /// The brokers' node.id [default: all that are running].
        #[arg(value_name = "BROKER")]
        brokers: Vec<i32>,
        /// Show only these keys, even if they have their default; repeatable.
        #[arg(long, short, value_name = "KEY", value_delimiter = ',')]
        key: Vec<String>,
        /// Also show the keys that have their default.
        #[arg(long)]
        defaults: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Set or delete configuration keys without a restart, for some brokers or as the default of all.
    Alter {
        /// The brokers' node.id.
        #[arg(value_name = "BROKER", required_unless_present = "all", conflicts_with = "all")]
        brokers: Vec<i32>,
        /// Change the default of all brokers, including future ones. A value on a single broker takes precedence.
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        changes: Changes,
        #[command(flatten)]
        client: ClientOptions,
    },
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Describe { brokers, key, defaults, client } => describe(&client, &brokers, &key, defaults).await,
        Command::Alter { brokers, changes, client, .. } => alter(&client, &brokers, &changes).await,
    }
}

#[derive(Serialize)]
struct KeyRow {
    broker: i32,
    key: String,
    /// `None` if it is sensitive or has no value.
    value: Option<String>,
    sensitive: bool,
    source: &'static str,
    read_only: bool,
}

impl KeyRow {
    fn of(broker: i32, row: DescribeConfigsResourceResult) -> Self {
        let source = match row.config_source {
            2 => "broker",
            3 => "cluster",
            4 => "static",
            _ => DEFAULT,
        };
        Self { broker, key: row.name, value: row.value, sensitive: row.is_sensitive, source, read_only: row.read_only }
    }
}

async fn describe(options: &ClientOptions, ids: &[i32], keys: &[String], defaults: bool) -> Result<(), CliError> {
    let mut admin = Admin::new(options);
    let registered = admin.brokers().await?;
    let brokers = if ids.is_empty() { registered } else { select(&registered, ids)? };
    let mut table = Table::new(&["BROKER", "KEY", "SOURCE", "VALUE"]);
    for Broker { id, is_down, .. } in brokers {
        if is_down {
            let message = format!("broker {id} is down, and only a running broker reports its configuration");
            if !ids.is_empty() {
                return Err(CliError::Failed(message));
            }
            eprintln!("highwater: {message}");
            continue;
        }
        let described = configs::describe(admin.session(), Resource::Broker(Some(id))).await?;
        let mut rows: Vec<_> = described.into_iter().map(|row| KeyRow::of(id, row)).collect();
        if let Some(unknown) = keys.iter().find(|key| rows.iter().all(|row| row.key != **key)) {
            return Err(CliError::NotFound(format!("broker {id} has no key {unknown}; --defaults lists all keys")));
        }
        rows.retain(|row| if keys.is_empty() { defaults || row.source != DEFAULT } else { keys.contains(&row.key) });
        rows.sort_by(|a, b| a.key.cmp(&b.key));
        for row in rows {
            if options.json {
                json::print(&row)?;
            }
            let value = if row.sensitive { "(hidden)".to_owned() } else { row.value.unwrap_or_default() };
            table.row(vec![id.to_string(), row.key, row.source.to_owned(), value]);
        }
    }
    Ok(table.print_unless(options.json)?)
}

#[derive(Serialize)]
struct AlteredRow<'a> {
    /// `None` for the default of all brokers.
    broker: Option<i32>,
    #[serde(flatten)]
    changes: ChangedRow<'a>,
}

/// Changes the brokers `ids`, or the default of all brokers if there are none.
async fn alter(options: &ClientOptions, ids: &[i32], changes: &Changes) -> Result<(), CliError> {
    if changes.is_empty() {
        return Err(usage("nothing to change: give --config or --delete-config"));
    }
    let mut admin = Admin::new(options);
    let brokers = select(&admin.brokers().await?, ids)?;
    let targets = brokers.iter().map(|broker| (Some(broker.id), broker.config_target()));
    for (broker, target) in targets.chain(ids.is_empty().then_some((None, Target::Controller))) {
        let resource = Resource::Broker(broker);
        changes.apply_through(admin.session(), target, resource).await?;
        if options.json {
            json::print(&AlteredRow { broker, changes: changes.row() })?;
        } else {
            print_line(&format!("Changed {resource}"))?;
        }
    }
    Ok(())
}

fn select(brokers: &[Broker], ids: &[i32]) -> Result<Vec<Broker>, CliError> {
    let missing = |id| CliError::NotFound(format!("there is no broker {id}; see `highwater cluster describe`"));
    ids.iter().map(|id| brokers.iter().find(|broker| broker.id == *id).cloned().ok_or_else(|| missing(id))).collect()
}
