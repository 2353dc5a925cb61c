//! `audit`: the audit log, oldest record first.

use std::collections::VecDeque;
use std::io::{self, BufWriter, Write};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use highwater_audit::{Filter, Interface, Outcome, Record};
use highwater_base::ids::{Offset, PartitionIndex};
use highwater_base::time::WallMs;
use highwater_client::{Clock, Session};
use highwater_client_machine::admin::offsets::LATEST;
use highwater_client_machine::{Event, Isolation, Operation, OutOfRange, Position, Target, TopicPartition, admin};
use highwater_program::signals::Signals;
use highwater_program::terminal::sanitize::one_line;
use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_wire::ErrorCode;
use highwater_wire::metadata::MetadataResponsePartition;

use crate::error::CliError;
use crate::offsets::required_offsets;
use crate::options::ClientOptions;
use crate::progress::Warnings;
use crate::timestamp::{format_timestamp, parse_timestamp};

/// The flags of `audit`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Only records from this time on: an age such as 30s, 15m, 2h or 7d, or a time like 2026-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<i64>,
    /// Only records before this time.
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "follow")]
    until: Option<i64>,
    /// Only this user's records.
    #[arg(long, value_name = "USER")]
    principal: Option<String>,
    /// Only the resource with this name. A trailing * matches a prefix.
    #[arg(long, value_name = "NAME")]
    resource: Option<String>,
    /// Only these outcomes.
    #[arg(long, value_delimiter = ',', value_parser = one_of(Outcome::ALL.map(Outcome::name), Outcome::named))]
    outcome: Vec<Outcome>,
    /// Only requests through these interfaces.
    #[arg(long, value_delimiter = ',', value_parser = one_of(Interface::ALL.map(Interface::name), Interface::named))]
    interface: Vec<Interface>,
    /// Keep printing new records, until Ctrl-C.
    #[arg(long, short)]
    follow: bool,
    #[command(flatten)]
    client: ClientOptions,
}

/// The records that one partition had when the command began. Each has a session, which fetches only when it is asked.
struct History {
    reader: Reader,
    partition: TopicPartition,
    end: i64,
}

struct Reader {
    session: Session,
    /// The matches that are not printed yet.
    matches: VecDeque<Record>,
    /// The offset up to which the last fetch has read.
    position: i64,
    warnings: Warnings,
}

/// Runs the subcommand.
pub async fn run(args: Args) -> Result<(), CliError> {
    let filter = Filter {
        since_ms: args.since,
        until_ms: args.until,
        principal: args.principal,
        resource: args.resource,
        outcomes: args.outcome,
        interfaces: args.interface,
    };

    let mut histories = open(&args.client, &filter).await?;
    let mut out = BufWriter::new(io::stdout());
    while let Some(record) = take_oldest(&mut histories, &filter).await? {
        print(&mut out, &record, args.client.json)?;
    }
    out.flush()?;
    if !args.follow {
        return Ok(());
    }

    let mut signals =
        Signals::listen().map_err(|error| CliError::Failed(format!("cannot wait for signals: {error}")))?;
    let ends = histories.into_iter().map(|history| (history.partition, Position::Offset(Offset(history.end))));
    let mut reader = Reader::new(&args.client, ends);
    loop {
        tokio::select! {
            read = reader.read(&filter, i64::MAX) => read?,
            () = signals.next() => return Ok(()),
        }
        for record in reader.matches.drain(..) {
            print(&mut out, &record, args.client.json)?;
        }
        out.flush()?;
    }
}

impl Reader {
    fn new(options: &ClientOptions, starts: impl IntoIterator<Item = (TopicPartition, Position)>) -> Self {
        let mut config = options.config();
        // Retention may delete records before they are read.
        config.consumer.out_of_range = OutOfRange::Earliest;

        let mut session = options.session_with(&config);
        session.operate(starts.into_iter().map(|(partition, from)| Operation::Assign { partition, from }));
        Self { session, matches: VecDeque::new(), position: 0, warnings: Warnings::default() }
    }

    /// Handles one event, and keeps its matches below the offset `end`.
    async fn read(&mut self, filter: &Filter, end: i64) -> Result<(), CliError> {
        match self.session.next_event().await? {
            Event::Fetched { partition, records, .. } => {
                self.position = records.last().map_or(self.position, |last| last.offset.saturating_add(1));
                for stored in records.iter().filter(|stored| stored.offset < end) {
                    match Record::from_json(stored.value.as_deref().unwrap_or_default()) {
                        Ok(record) if filter.matches(&record) => self.matches.push_back(record),
                        Ok(_) => {}
                        Err(_) => {
                            eprintln!("highwater: skipped offset {} of {partition}: unknown format", stored.offset)
                        }
                    }
                }
            }
            Event::ReachedEnd { offset, .. } => self.position = offset.0,
            Event::ConsumeFailed { error, .. } => {
                return Err(CliError::consume(&format!("topic {AUDIT_TOPIC}"), &error));
            }
            Event::Unreachable { address, reason, .. } => self.warnings.unreachable(&address, reason),
            other => unreachable!("the session only consumes: {other:?}"),
        }
        Ok(())
    }
}

async fn open(options: &ClientOptions, filter: &Filter) -> Result<Vec<History>, CliError> {
    let mut session = options.session();
    let mut partitions = partitions(&mut session).await?;
    partitions.retain(|partition| filter.partitions().contains(&partition.partition_index));
    let ends = required_offsets(&mut session, AUDIT_TOPIC, &partitions, LATEST, Isolation::ReadUncommitted).await?;

    let from = filter.appended_since_ms().map_or(Position::Earliest, |since_ms| Position::Timestamp(WallMs(since_ms)));
    let history = |(index, end)| {
        let partition = TopicPartition::new(AUDIT_TOPIC, PartitionIndex(index));
        History { reader: Reader::new(options, [(partition.clone(), from)]), partition, end }
    };
    Ok(ends.into_iter().map(history).collect())
}

async fn partitions(session: &mut Session) -> Result<Vec<MetadataResponsePartition>, CliError> {
    let topic =
        session.call(Target::Any, admin::topics::describe([AUDIT_TOPIC])).await?.topics.pop().unwrap_or_default();
    match admin::error_of(topic.error_code) {
        None => Ok(topic.partitions),
        Some(ErrorCode::TopicAuthorizationFailed) => Err(CliError::Failed(format!(
            "the audit log needs Read on the topic {AUDIT_TOPIC}, by an ACL that names it; wildcards do not count"
        ))),
        Some(ErrorCode::UnknownTopicOrPartition) => Err(CliError::Failed(format!(
            "the cluster has no topic {AUDIT_TOPIC}. Brokers that authenticate their clients create it with their \
             first audit record; others write these records only to their logs"
        ))),
        Some(code) => Err(CliError::rejected(&format!("find topic {AUDIT_TOPIC}"), code, None)),
    }
}

/// Merges the partitions by time.
async fn take_oldest(histories: &mut [History], filter: &Filter) -> Result<Option<Record>, CliError> {
    for History { reader, end, .. } in &mut *histories {
        while reader.matches.is_empty() && reader.position < *end {
            reader.read(filter, *end).await?;
        }
    }

    let queues = histories.iter_mut().map(|history| &mut history.reader.matches).filter(|matches| !matches.is_empty());
    Ok(queues.min_by_key(|matches| matches[0].time_ms).and_then(VecDeque::pop_front))
}

fn print(out: &mut impl Write, record: &Record, is_json: bool) -> io::Result<()> {
    if is_json {
        return writeln!(out, "{}", record.to_json());
    }

    let Record { principal, address, operation, resource_type, resource, .. } = record;
    let time = format_timestamp(record.time_ms);
    let outcome = record.outcome.name();
    let interface = record.interface.name();

    let mut parts = vec![format!("{time}  {outcome:9}  {principal:14}  {address}  {interface:8}  {operation}")];
    parts.extend((!resource_type.is_empty()).then(|| format!("{resource_type} {resource:?}")));
    parts.extend(record.permission.as_ref().map(|permission| format!("needs {permission}")));
    parts.extend((record.count > 1).then(|| format!("({} times)", record.count)));
    parts.extend((!record.detail.is_empty()).then(|| record.detail.clone()));
    writeln!(out, "{}", one_line(&parts.join("  ")))
}

fn one_of<T: Clone + Send + Sync + 'static>(
    names: impl Into<PossibleValuesParser>,
    named: fn(&str) -> Option<T>,
) -> impl TypedValueParser<Value = T> {
    names.into().map(move |name| named(&name).expect("it is one of the names"))
}

/// An age, or a time.
fn parse_time(text: &str) -> Result<i64, String> {
    const UNITS_MS: [(char, i64); 4] = [('s', 1000), ('m', 60_000), ('h', 3_600_000), ('d', 86_400_000)];
    let age_ms =
        |(unit, unit_ms): (char, i64)| Some(i64::from(text.strip_suffix(unit)?.parse::<u32>().ok()?) * unit_ms);
    match UNITS_MS.into_iter().find_map(age_ms) {
        Some(age_ms) => Ok(Clock::start().now().wall.0 - age_ms),
        None => parse_timestamp(text).map_err(|error| format!("{error}, or an age such as 2h")),
    }
}
