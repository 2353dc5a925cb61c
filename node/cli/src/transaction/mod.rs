//! `transaction list|describe|abort|find-hanging`.

mod hanging;

use std::collections::BTreeMap;

use clap::Subcommand;
use highwater_client::Session;
use highwater_client_machine::{Target, admin};
use highwater_program::terminal::table::{self, Table, print_line};
use highwater_wire::describe_transactions::TransactionState;
use highwater_wire::{ErrorCode, FindCoordinatorRequest, ListTransactionsRequest};
use serde::Serialize;

use super::coordinator::{self, call_with_retries};
use super::error::{CliError, error_of};
use super::json;
use super::options::{ClientOptions, usage};
use super::timestamp::format_timestamp;
pub use hanging::{OpenTransaction, open_transactions};

/// The names of transaction states in the protocol. They are repeated here so that an edit in the coordinator does not
/// rebuild the command line.
const STATES: [&str; 6] = ["Empty", ONGOING, "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"];
const ONGOING: &str = "Ongoing";

/// List, describe and abort transactions, and find hanging ones.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List transactional ids.
    List {
        /// Only transactions in these states, such as `Ongoing,PrepareCommit`.
        #[arg(long, value_name = "STATE", value_delimiter = ',')]
        state: Vec<String>,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Show the producer and the latest transaction of a transactional id.
    Describe {
        /// The transactional id.
        id: String,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Abort the open transaction of a transactional id, and fence its producer.
    Abort {
        /// The transactional id.
        id: String,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Find hanging transactions: those that are open in a partition but unknown to their coordinator.
    FindHanging {
        /// The topics to search [default: all].
        #[arg(value_name = "TOPIC")]
        topics: Vec<String>,
        /// Abort the hanging transactions.
        #[arg(long)]
        abort: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::List { state, client } => list(&client, state).await,
        Command::Describe { id, client } => describe(&client, &id).await,
        Command::Abort { id, client } => abort(&client, &id).await,
        Command::FindHanging { topics, abort, client } => hanging::run(&client, topics, abort).await,
    }
}

#[derive(Serialize)]
struct ListRow {
    transactional_id: String,
    state: String,
    producer_id: i64,
    coordinator: i32,
}

struct Listing {
    rows: Vec<ListRow>,
    /// Whether a producer that was asked for may be missing, for lack of a permission.
    may_omit_producers: bool,
}

async fn list(options: &ClientOptions, state_filters: Vec<String>) -> Result<(), CliError> {
    let request = admin::transactions::list(state_filters, Vec::new());
    let rows = listed(&mut options.session(), options, request).await?.rows;
    if options.json {
        return Ok(rows.iter().try_for_each(json::print)?);
    }
    let mut table = Table::new(&["TRANSACTIONAL-ID", "STATE", "PRODUCER", "COORDINATOR"]);
    for row in rows {
        table.row(vec![
            row.transactional_id.escape_debug().to_string(),
            row.state,
            row.producer_id.to_string(),
            row.coordinator.to_string(),
        ]);
    }
    Ok(table.print("")?)
}

/// The transactions of all brokers.
async fn listed(
    session: &mut Session,
    options: &ClientOptions,
    request: ListTransactionsRequest,
) -> Result<Listing, CliError> {
    let responses =
        coordinator::call_all(session, options, request, |list| Some(list.error_code), |list| &list.coverage).await?;
    let may_omit_producers = responses.iter().any(|(_, list)| list.may_omit_producers);

    let mut rows = Vec::new();
    for (broker, response) in responses {
        require("list transactions", response.error_code)?;
        if let Some(unknown) = response.unknown_state_filters.first() {
            return Err(usage(format!("unknown state {unknown}; valid states: {}", STATES.join(", "))));
        }
        rows.extend(response.transaction_states.into_iter().map(|row| ListRow {
            transactional_id: row.transactional_id,
            state: row.transaction_state,
            producer_id: row.producer_id,
            coordinator: broker.0,
        }));
    }
    rows.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
    rows.dedup_by(|a, b| a.transactional_id == b.transactional_id);
    Ok(Listing { rows, may_omit_producers })
}

#[derive(Serialize)]
struct DescribedRow<'a> {
    transactional_id: &'a str,
    state: String,
    producer_id: i64,
    producer_epoch: i16,
    timeout_ms: i32,
    began_ms: Option<i64>,
    partitions: BTreeMap<String, Vec<i32>>,
}

async fn describe(options: &ClientOptions, id: &str) -> Result<(), CliError> {
    let (_, state) = described(&mut options.session(), options, id).await?;
    let row = DescribedRow {
        transactional_id: id,
        state: state.transaction_state,
        producer_id: state.producer_id,
        producer_epoch: state.producer_epoch,
        timeout_ms: state.transaction_timeout_ms,
        began_ms: Some(state.transaction_start_time_ms).filter(|ms| *ms >= 0),
        partitions: state.topics.into_iter().map(|topic| (topic.topic, topic.partitions)).collect(),
    };
    if options.json {
        return Ok(json::print(&row)?);
    }
    print_line(&format!(
        "Transactional id {id} (producer {}, epoch {}, timeout {} ms)",
        row.producer_id, row.producer_epoch, row.timeout_ms
    ))?;
    let began = row.began_ms.map(|ms| format!(", began {}", format_timestamp(ms))).unwrap_or_default();
    print_line(&format!("  {}{began}", row.state))?;
    Ok(row
        .partitions
        .iter()
        .try_for_each(|(topic, indexes)| print_line(&format!("  {topic}: {}", table::list(indexes))))?)
}

/// The coordinator of a transactional id, and the state that it reports.
async fn described(
    session: &mut Session,
    options: &ClientOptions,
    id: &str,
) -> Result<(Target, TransactionState), CliError> {
    let coordinator = coordinator::find(session, options, FindCoordinatorRequest::TRANSACTIONS, id).await?;
    let request = admin::transactions::describe([id]);
    let mut response = call_with_retries(session, options, coordinator.clone(), request, |response| {
        response.transaction_states.first().map(|row| row.error_code)
    })
    .await?;
    let Some(state) = response
        .transaction_states
        .pop()
        .filter(|state| error_of(state.error_code) != Some(ErrorCode::TransactionalIdNotFound))
    else {
        return Err(CliError::NotFound(format!("there is no transactional id {id}; see `highwater transaction list`")));
    };
    require(&format!("describe {id}"), state.error_code)?;
    Ok((coordinator, state))
}

#[derive(Serialize)]
struct FencedRow<'a> {
    transactional_id: &'a str,
    fenced: bool,
}

async fn abort(options: &ClientOptions, id: &str) -> Result<(), CliError> {
    let mut session = options.session();
    let (coordinator, state) = described(&mut session, options, id).await?;
    let fenced = state.transaction_state == ONGOING;
    if fenced {
        let request = admin::transactions::init_producer(Some(id.to_owned()), state.transaction_timeout_ms);
        let response =
            call_with_retries(&mut session, options, coordinator, request, |response| Some(response.error_code))
                .await?;
        require(&format!("abort the transaction of {id}"), response.error_code)?;
    }
    match fenced {
        _ if options.json => Ok(json::print(&FencedRow { transactional_id: id, fenced })?),
        true => Ok(print_line(&format!("Fenced the producer of {id} and aborted its open transaction"))?),
        false => Ok(print_line(&format!("{id} has no open transaction"))?),
    }
}

fn require(what: &str, code: i16) -> Result<(), CliError> {
    error_of(code).map_or(Ok(()), |code| Err(CliError::rejected(what, code, None)))
}

#[cfg(test)]
mod tests {
    use highwater_coordinator::txn::Status;

    #[test]
    fn the_states_are_those_of_the_coordinator() {
        assert_eq!(super::STATES, Status::ALL.map(Status::name));
    }
}
