//! `top`: the busiest clients, topics and partitions.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, stdout};
use std::time::Duration;

use highwater_client_machine::admin::{self, busiest::Busiest};
use highwater_program::terminal::table::{Table, list, print_line};
use highwater_wire::describe_activity::ClientActivity;
use serde_json::{Value, json};

use super::admin::{Admin, Samples};
use super::error::{CliError, error_of};
use super::json;
use super::options::ClientOptions;
use super::size::format_size;
use super::timestamp::format_timestamp;

/// Brokers take their samples at this interval.
const INTERVAL: Duration = Duration::from_secs(5);
/// A broker that takes longer than this to respond is left out.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(3);
/// Moves the cursor home, and erases the screen.
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// The flags of `top`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Print one report and exit. This is the default if the output is not a terminal.
    #[arg(long)]
    once: bool,
    /// The most rows of each table.
    #[arg(long, short = 'n', value_name = "ROWS", default_value_t = 10)]
    limit: usize,
    #[command(flatten)]
    client: ClientOptions,
}

/// One interval of the whole cluster.
struct Report {
    time_ms: Option<i64>,
    busiest: Busiest,
    /// The brokers whose numbers are missing.
    missing: Vec<i32>,
}

/// Runs the subcommand.
pub async fn run(args: Args) -> Result<(), CliError> {
    let timeout = RESPONSE_TIME_MAX.min(Duration::from_secs(args.client.timeout));
    let mut admin = Admin::with_timeout(&args.client, timeout);
    let is_live = !args.once && !args.client.json && stdout().is_terminal();
    loop {
        let report = Report::read(&mut admin).await?;
        if args.client.json {
            return Ok(json::print(&report.to_json(args.limit))?);
        }
        if is_live {
            print_line(CLEAR_SCREEN)?;
        }
        report.print(args.limit)?;
        if !is_live {
            return Ok(());
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

impl Report {
    async fn read(admin: &mut Admin) -> Result<Self, CliError> {
        let Samples { by_broker, missing } = Samples::read(admin, admin::cluster::describe_clients()).await?;
        Ok(Self {
            time_ms: by_broker.values().map(|sample| sample.time_ms).min(),
            busiest: Busiest::of(&by_broker.values().collect::<Vec<_>>()),
            missing,
        })
    }

    fn print(&self, limit: usize) -> std::io::Result<()> {
        if let Some(time_ms) = self.time_ms {
            print_line(&format!("Per second, in the {} s up to {}", INTERVAL.as_secs(), format_timestamp(time_ms)))?;
        }
        if !self.missing.is_empty() {
            print_line(&format!("Incomplete: no numbers from broker {}", list(&self.missing)))?;
        }

        let mut clients = Table::new(&["USER", "CLIENT", "IN", "OUT", "REQUESTS"]);
        for client in self.busiest.clients.iter().filter(|client| client.request_rate > 0.0).take(limit) {
            let [bytes_in, bytes_out] = [client.bytes_in_rate, client.bytes_out_rate].map(size);
            clients.row(vec![
                client.user.clone(),
                client.client_id.clone(),
                bytes_in,
                bytes_out,
                rate(client.request_rate),
            ]);
        }

        let mut troubled = Table::new(&["USER", "CLIENT", "THROTTLED", "FAILED LOGINS/MIN", "ERRORS/MIN"]);
        for client in self.busiest.troubled().into_iter().take(limit) {
            let errors: Vec<_> = errors(client).iter().map(|(name, count)| format!("{count} {name}")).collect();
            troubled.row(vec![
                client.user.clone(),
                client.client_id.clone(),
                format!("{:.0}%", client.throttled * 100.0),
                client.failed_logins.to_string(),
                errors.join(", "),
            ]);
        }

        let mut topics = Table::new(&["TOPIC", "IN", "OUT", "RECORDS"]);
        for row in self.busiest.topics.iter().take(limit) {
            topics.row(vec![
                row.name.clone(),
                size(row.bytes_in_rate),
                size(row.bytes_out_rate),
                rate(row.records_in_rate),
            ]);
        }

        let mut partitions = Table::new(&["PARTITION", "IN", "OUT", "RECORDS"]);
        for row in self.busiest.partitions.iter().take(limit) {
            let name = format!("{}-{}", row.topic, row.partition);
            partitions.row(vec![name, size(row.bytes_in_rate), size(row.bytes_out_rate), rate(row.records_in_rate)]);
        }

        for table in [clients, troubled, topics, partitions] {
            print_line("")?;
            table.print("")?;
        }
        Ok(())
    }

    fn to_json(&self, limit: usize) -> Value {
        let topics = self.busiest.topics.iter().take(limit).map(|row| {
            json!({
                "topic": row.name,
                "bytes_in": row.bytes_in_rate,
                "bytes_out": row.bytes_out_rate,
                "records_in": row.records_in_rate,
            })
        });
        let partitions = self.busiest.partitions.iter().take(limit).map(|row| {
            json!({
                "topic": row.topic,
                "partition": row.partition,
                "bytes_in": row.bytes_in_rate,
                "bytes_out": row.bytes_out_rate,
                "records_in": row.records_in_rate,
            })
        });
        json!({
            "time": self.time_ms.map(format_timestamp),
            "missing_brokers": self.missing,
            "clients": self.busiest.clients.iter().take(limit).map(client_json).collect::<Value>(),
            "troubled": self.busiest.troubled().into_iter().take(limit).map(client_json).collect::<Value>(),
            "topics": topics.collect::<Value>(),
            "partitions": partitions.collect::<Value>(),
        })
    }
}

fn client_json(client: &ClientActivity) -> Value {
    json!({
        "user": client.user,
        "client_id": client.client_id,
        "bytes_in": client.bytes_in_rate,
        "bytes_out": client.bytes_out_rate,
        "requests": client.request_rate,
        "throttled": client.throttled,
        "failed_logins": client.failed_logins,
        "errors": errors(client),
    })
}

/// A client's errors, by name.
fn errors(client: &ClientActivity) -> BTreeMap<&'static str, i64> {
    client.errors.iter().filter_map(|error| Some((error_of(error.code)?.name(), error.count))).collect()
}

fn size(bytes: f64) -> String {
    format_size(bytes as u64)
}

fn rate(count: f64) -> String {
    format!("{count:.1}")
}
