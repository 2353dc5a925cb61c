//! `quota set|list|delete`.

use clap::Subcommand;
use highwater_client_machine::{Target, admin};
use highwater_metadata::quota::{Entity, QuotaKind};
use highwater_program::terminal::table::Table;
use highwater_security::Flaw;
use highwater_wire::alter_client_quotas::OpData;
use serde_json::json;

use super::error::{CliError, check};
use super::json;
use super::options::{ClientOptions, parse_pair, usage};

/// The name of the default entity.
const DEFAULT: &str = "<default>";

/// Manage quotas for users, client ids and IP addresses.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Set quotas. A quota is a rate, enforced per broker.
    #[command(after_help = "Example: highwater quota set consumer_byte_rate=5000000 --user alice")]
    Set {
        /// producer_byte_rate, consumer_byte_rate, request_percentage or controller_mutation_rate; with --ip,
        /// connection_creation_rate.
        #[arg(required = true, value_name = "QUOTA=NUMBER", value_parser = parse_quota)]
        quotas: Vec<(QuotaKind, f64)>,
        #[command(flatten)]
        target: QuotaEntity,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// List all quotas.
    List {
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Delete quotas.
    Delete {
        /// The quotas to delete [default: all].
        #[arg(value_name = "QUOTA", value_parser = parse_kind)]
        quotas: Vec<QuotaKind>,
        #[command(flatten)]
        target: QuotaEntity,
        #[command(flatten)]
        client: ClientOptions,
    },
}

/// The entity that quotas apply to. The name `<default>` matches every entity without a quota of its own.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = true)]
pub struct QuotaEntity {
    /// A user, or '<default>'.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// A client id, or '<default>'; with --user, only that user's clients.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// An IP address, or '<default>'.
    #[arg(long, conflicts_with_all = ["user", "client_id"])]
    ip: Option<String>,
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    let op = |kind: QuotaKind, value: Option<f64>| OpData {
        key: kind.name().to_owned(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
    };
    match command {
        Command::Set { quotas, target, client } => {
            let of_client = target.client_id.as_deref().and_then(Flaw::of_client_id);
            if let Some(flaw) = target.user.as_deref().and_then(Flaw::of_user).or(of_client) {
                return Err(usage(format!("the quota would not match: {flaw}")));
            }
            alter(&client, target, quotas.into_iter().map(|(kind, rate)| op(kind, Some(rate))).collect()).await
        }
        Command::List { client } => list(&client).await,
        Command::Delete { mut quotas, target, client } => {
            if quotas.is_empty() {
                quotas.extend(
                    QuotaKind::ALL.into_iter().filter(|kind| (*kind == QuotaKind::Connections) == target.ip.is_some()),
                );
            }
            alter(&client, target, quotas.into_iter().map(|kind| op(kind, None)).collect()).await
        }
    }
}

async fn alter(options: &ClientOptions, target: QuotaEntity, ops: Vec<OpData>) -> Result<(), CliError> {
    let parts = [(Entity::USER, target.user), (Entity::CLIENT_ID, target.client_id), (Entity::ADDRESS, target.ip)];
    let entity = parts.into_iter().filter_map(|(kind, name)| {
        let name = name?;
        Some((kind.to_owned(), (name != DEFAULT).then_some(name)))
    });
    let request = admin::quotas::alter(entity, ops);
    let response = options.session().call(Target::Any, request).await?;
    response.entries.iter().try_for_each(|entry| check("change the quotas", entry.error_code, &entry.error_message))
}

async fn list(options: &ClientOptions) -> Result<(), CliError> {
    let response = options.session().call(Target::Any, admin::quotas::list()).await?;
    check("list the quotas", response.error_code, &response.error_message)?;
    let mut table = Table::new(&["USER", "CLIENT-ID", "IP", "QUOTA", "RATE"]);
    for entry in response.entries.iter().flatten() {
        let names = [Entity::USER, Entity::CLIENT_ID, Entity::ADDRESS].map(|kind| {
            let part = entry.entity.iter().find(|part| part.entity_type == kind)?;
            Some(part.entity_name.as_deref().unwrap_or(DEFAULT))
        });
        for quota in &entry.values {
            if options.json {
                let [user, client_id, ip] = names;
                json::print(
                    &json!({ "user": user, "client_id": client_id, "ip": ip, "quota": quota.key, "rate": quota.value }),
                )?;
            }
            let names = names.iter().map(|name| name.unwrap_or_default().to_owned());
            table.row(names.chain([quota.key.clone(), quota.value.to_string()]).collect());
        }
    }
    Ok(table.print_unless(options.json)?)
}

fn parse_kind(name: &str) -> Result<QuotaKind, String> {
    QuotaKind::named(name).ok_or_else(|| format!("valid quotas: {}", QuotaKind::ALL.map(QuotaKind::name).join(", ")))
}

fn parse_quota(text: &str) -> Result<(QuotaKind, f64), String> {
    let (name, rate) = parse_pair(text)?;
    let not_a_number = |_| format!("{rate:?} is not a number; rates take no unit: 1 MB/s is 1000000");
    Ok((parse_kind(&name)?, rate.parse().map_err(not_a_number)?))
}
