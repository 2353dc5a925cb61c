//! `consume`: records to standard output.

mod member;
mod share;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter, Stdout, Write};
use std::time::Duration;

use highwater_base::ids::{Offset, PartitionIndex};
use highwater_base::time::WallMs;
use highwater_client::Session;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::{Event, Isolation, Operation, OutOfRange, Position, TopicPartition};
use highwater_program::signals::Signals;
use highwater_wire::metadata::MetadataResponseTopic;
use highwater_wire::records::Record;
use tokio::time::{Instant, sleep, sleep_until};

use self::member::Member;
use super::error::CliError;
use super::format::{self, Format};
use super::json::{self, RecordRow};
use super::offsets::required_offsets;
use super::options::{ClientOptions, usage};
use super::progress::{Progress, Warnings, rate};
use super::schema::decode::{DecodeOptions, RecordDecoder};
use super::timestamp::parse_timestamp;
use super::topic::{metadata, select_partitions};

const OUTPUT_BUFFER_BYTES: usize = 256 * 1024;

/// After so long without records, a fetch that keeps failing is reported.
const STALL_WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// A share group's members choose neither partitions nor positions, and see no end of a partition.
const NOT_FOR_SHARE_GROUPS: [&str; 7] =
    ["group", "partition", "from", "from_beginning", "exit_at_end", "read_committed", "read_uncommitted"];

/// The flags of `consume`.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("{}\n\nExample: highwater consume orders --exit-at-end", format::HELP))]
pub struct Args {
    /// The topics to consume.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Consume only these partitions of each topic; repeatable [default: all].
    #[arg(long, short, value_name = "N", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,
    /// Join this consumer group, resume from its committed offsets, and commit the offsets of printed records.
    #[arg(long, short, value_name = "GROUP", conflicts_with = "partition")]
    group: Option<String>,
    /// Join this share group, and accept each record once it is printed. The group's `share.auto.offset.reset` decides
    /// where it starts, by default at the end.
    #[arg(long, value_name = "GROUP", conflicts_with_all = NOT_FOR_SHARE_GROUPS)]
    share_group: Option<String>,
    /// With --share-group: release printed records, so that they are delivered again.
    #[arg(long, requires = "share_group", conflicts_with = "reject", conflicts_with_all = NOT_FOR_SHARE_GROUPS)]
    release: bool,
    /// With --share-group: reject printed records, which sends them to the group's dead-letter topic if it has one.
    #[arg(long, requires = "share_group", conflicts_with_all = NOT_FOR_SHARE_GROUPS)]
    reject: bool,
    /// Start position in each partition: `earliest`, `latest`, an offset, -N for N offsets before the end, or `@`
    /// followed by a time, as milliseconds since 1970 or like 2026-01-31T12:00:00Z. With --group, this applies only to
    /// partitions without a committed offset.
    #[arg(
        long,
        short,
        value_name = "WHERE",
        default_value = "earliest",
        allow_negative_numbers = true,
        value_parser = Start::parse
    )]
    from: Start,
    /// Kafka's spelling of `--from earliest`.
    #[arg(long, conflicts_with = "from")]
    from_beginning: bool,
    /// Exit after this many records.
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Exit when the end of every partition is reached, instead of waiting for more.
    #[arg(long, short)]
    exit_at_end: bool,
    /// Output format of a record; see the directives below.
    #[arg(long, value_name = "FORMAT", default_value = "%v\\n", conflicts_with = "json", value_parser = Format::parse)]
    format: Format,
    /// Skip aborted records, and stop before an open transaction (isolation.level=read_committed). This is the default.
    #[arg(long)]
    read_committed: bool,
    /// Also read the records of open and aborted transactions (isolation.level=read_uncommitted).
    #[arg(long, conflicts_with = "read_committed")]
    read_uncommitted: bool,
    #[command(flatten)]
    client: ClientOptions,
    #[command(flatten)]
    schemas: DecodeOptions,
}

/// Where reading starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    At(Position),
    /// This many offsets before the end, or at the first record if there are fewer.
    BeforeEnd(i64),
}

impl Start {
    fn parse(text: &str) -> Result<Self, String> {
        match text.parse::<i64>() {
            Ok(number) if text.starts_with('-') => Ok(Self::BeforeEnd(number.saturating_neg())),
            _ => parse_position(text).map(Self::At),
        }
    }
}

/// Runs the subcommand.
pub async fn run(args: Args) -> Result<(), CliError> {
    let mut config = args.client.config();
    if args.read_uncommitted {
        config.consumer.isolation = Isolation::ReadUncommitted;
    }
    // An explicit offset must not be reset silently.
    if let Start::At(Position::Offset(_)) = args.from {
        config.consumer.out_of_range = OutOfRange::Fail;
    }
    let decoder = RecordDecoder::new(&args.schemas, &args.client)?;
    let mut signals =
        Signals::listen().map_err(|error| CliError::Failed(format!("cannot wait for signals: {error}")))?;
    let mut session = args.client.session_with(&config);
    let printer = Printer { args: &args, decoder, out: BufWriter::with_capacity(OUTPUT_BUFFER_BYTES, io::stdout()) };
    if let Some(group) = &args.share_group {
        return share::run(session, group, printer, signals).await;
    }

    let (member, unfinished) = tokio::select! {
        begun = begin(&mut session, &args, config.consumer.isolation) => begun?,
        () = signals.next() => return Ok(()),
    };
    let warnings = Warnings::default();
    Consuming {
        session,
        args: &args,
        printer,
        member,
        unfinished,
        printed: 0,
        done: BTreeMap::new(),
        last_read: BTreeMap::new(),
        warnings,
    }
    .run(signals)
    .await
}

/// Joins the group and returns the member, or assigns the partitions and returns them.
async fn begin(
    session: &mut Session,
    args: &Args,
    isolation: Isolation,
) -> Result<(Option<Member>, Option<BTreeSet<TopicPartition>>), CliError> {
    let names: Vec<String> = BTreeSet::from_iter(args.topics.iter().cloned()).into_iter().collect();
    let topics = metadata(session, Some(names.clone())).await?;
    let partitions = select_partitions(&topics, &args.partition)?;
    let start = if args.from_beginning { Start::At(Position::Earliest) } else { args.from };
    let positions = match (&args.group, start) {
        (Some(group), Start::At(from)) => {
            let timeout = Duration::from_secs(args.client.timeout);
            return Ok((Some(Member::join(session, group, names, from, timeout)), None));
        }
        (Some(_), Start::BeforeEnd(_)) => {
            return Err(usage("--from -N cannot be used with --group; see `highwater group reset-offsets`"));
        }
        (None, Start::At(from)) => partitions.iter().map(|partition| (partition.clone(), from)).collect(),
        (None, Start::BeforeEnd(count)) => before_end(session, topics, &args.partition, count, isolation).await?,
    };
    session.operate(positions.into_iter().map(|(partition, from)| Operation::Assign { partition, from }));
    Ok((None, Some(partitions)))
}

/// The position `count` offsets before the end of each partition, or of those in `indexes` if it names any.
async fn before_end(
    session: &mut Session,
    topics: Vec<MetadataResponseTopic>,
    indexes: &[i32],
    count: i64,
    isolation: Isolation,
) -> Result<Vec<(TopicPartition, Position)>, CliError> {
    let mut positions = Vec::new();
    for MetadataResponseTopic { name, mut partitions, .. } in topics {
        let name = name.unwrap_or_default();
        partitions.retain(|partition| indexes.is_empty() || indexes.contains(&partition.partition_index));
        let starts = required_offsets(session, &name, &partitions, EARLIEST, isolation).await?;
        let ends = required_offsets(session, &name, &partitions, LATEST, isolation).await?;
        for index in partitions.iter().map(|partition| partition.partition_index) {
            let offset = ends[&index].saturating_sub(count);
            let from = if offset > starts[&index] { Position::Offset(Offset(offset)) } else { Position::Earliest };
            positions.push((TopicPartition::new(&name, PartitionIndex(index)), from));
        }
    }
    Ok(positions)
}

struct Consuming<'a> {
    session: Session,
    args: &'a Args,
    printer: Printer<'a>,
    /// `None` without `--group`.
    member: Option<Member>,
    /// The partitions whose end was not reached yet; `None` while the group has not assigned any.
    unfinished: Option<BTreeSet<TopicPartition>>,
    printed: u64,
    /// The next offset of each partition, for printed records that the group member does not know of yet.
    done: BTreeMap<TopicPartition, Offset>,
    /// The offset of the last record of each partition, since it was assigned.
    last_read: BTreeMap<TopicPartition, i64>,
    warnings: Warnings,
}

impl Consuming<'_> {
    /// Reads until all is read that was asked for, or until a signal ends it.
    async fn run(mut self, mut signals: Signals) -> Result<(), CliError> {
        let mut progress = Progress::beside_output();
        while !self.is_done() {
            let event = match self.session.take_event() {
                Some(event) => event,
                None => {
                    // Make the output visible before blocking.
                    self.flush()?;
                    let commit_at = self.member.as_ref().and_then(Member::commit_deadline);
                    tokio::select! {
                        next = self.session.next_event() => next?,
                        () = signals.next() => break,
                        () = sleep_until(commit_at.unwrap_or_else(Instant::now)), if commit_at.is_some() => continue,
                        () = sleep(STALL_WARNING_INTERVAL) => {
                            self.report_fetch_error();
                            continue;
                        }
                    }
                }
            };
            let event = match &mut self.member {
                Some(member) => member.handle_event(&mut self.session, event).await?,
                None => event,
            };
            self.handle_event(event)?;
            progress.show(|elapsed| rate(self.printed, "records read", elapsed));
        }
        self.flush()?;

        let Some(member) = self.member else { return Ok(()) };
        tokio::select! {
            left = member.leave(&mut self.session) => left,
            () = signals.next() => Ok(()),
        }
    }

    /// Flushes the output, then marks it as consumed. Only records that have left this process may be committed.
    fn flush(&mut self) -> Result<(), CliError> {
        self.printer.out.flush()?;
        if let Some(member) = &mut self.member {
            member.store(&mut self.session, std::mem::take(&mut self.done));
        }
        Ok(())
    }

    fn report_fetch_error(&self) {
        if let Some((partition, code)) = self.session.fetch_errors().next() {
            eprintln!("highwater: cannot read {partition}: {}; retrying", code.description());
        }
    }

    /// Reports an end that is the start of an open transaction, behind which committed records may wait.
    fn report_open_transaction(&self, partition: &TopicPartition, end: Offset) {
        let stops_there = self.args.exit_at_end && !self.args.read_uncommitted;
        if stops_there && self.session.lag(partition).is_some_and(|lag| lag > 0) {
            eprintln!("highwater: an open transaction hides the records of {partition} from offset {end} on");
        }
    }

    fn report_rewind(&mut self, partition: &TopicPartition, first: i64, last: i64) {
        if let Some(before) = self.last_read.insert(partition.clone(), last).filter(|before| *before >= first) {
            eprintln!(
                "highwater: {partition} has lost the printed records {first} to {before}, and uses their offsets again"
            );
        }
    }

    fn is_done(&self) -> bool {
        let is_at_end = self.unfinished.as_ref().is_some_and(BTreeSet::is_empty);
        self.args.count.is_some_and(|count| self.printed >= count) || (self.args.exit_at_end && is_at_end)
    }

    fn handle_event(&mut self, event: Event) -> Result<(), CliError> {
        match event {
            Event::Fetched { partition, records, .. } => {
                if let Some((first, last)) = records.first().zip(records.last()) {
                    self.report_rewind(&partition, first.offset, last.offset);
                }

                let left = self.args.count.map_or(u64::MAX, |count| count - self.printed);
                for record in records.iter().take(usize::try_from(left).unwrap_or(usize::MAX)) {
                    self.printer.print(&partition, record, None)?;
                    self.printed += 1;
                    if self.member.is_some() {
                        self.done.insert(partition.clone(), Offset(record.offset).advanced(1));
                    }
                }
            }
            Event::ReachedEnd { partition, offset } => {
                let is_first_time = self.unfinished.as_mut().is_some_and(|unfinished| unfinished.remove(&partition));
                if is_first_time {
                    self.report_open_transaction(&partition, offset);
                }
            }
            Event::ConsumeFailed { partition, error } => {
                self.printer.out.flush()?;
                if let Some(end) = self.session.restored_end(&partition) {
                    return Err(CliError::Failed(format!(
                        "the cluster was restored or had an unclean election, and {partition} has other records from \
                         offset {end} on; continue there"
                    )));
                }
                return Err(CliError::consume(
                    &format!("partition {} of topic {}", partition.index, partition.topic),
                    &error,
                ));
            }
            Event::Assigned { partitions } => {
                self.unfinished = Some(partitions.into_iter().map(|(partition, _)| partition).collect());
            }
            Event::Revoking { .. } => {
                self.forget_assignment()?;
                self.member.as_mut().expect("only a member has partitions to revoke").release(&mut self.session);
            }
            Event::Lost { .. } => self.forget_assignment()?,
            Event::Left(outcome) => {
                self.printer.out.flush()?;
                return outcome
                    .map_err(|error| CliError::member(self.args.group.as_deref().unwrap_or_default(), &error));
            }
            Event::Unreachable { address, reason, .. } => self.warnings.unreachable(&address, reason),
            _ => {}
        }
        Ok(())
    }

    fn forget_assignment(&mut self) -> Result<(), CliError> {
        self.unfinished = None;
        self.last_read.clear();
        self.flush()
    }
}

/// Writes records in the format that the flags select.
struct Printer<'a> {
    args: &'a Args,
    decoder: Option<RecordDecoder<'a>>,
    out: BufWriter<Stdout>,
}

impl Printer<'_> {
    fn print(
        &mut self,
        partition: &TopicPartition,
        record: &Record,
        delivery_count: Option<u16>,
    ) -> Result<(), CliError> {
        let decoded = self.decoder.as_mut().map(|decoder| decoder.decode(partition, record)).transpose()?;
        let record = decoded.as_ref().unwrap_or(record);
        if !self.args.client.json {
            return Ok(self.args.format.write(&mut self.out, partition, record)?);
        }
        let DecodeOptions { decode, decode_keys, .. } = self.args.schemas;
        let row = RecordRow::of(Some(partition), record).with_json(decode_keys, decode);
        Ok(json::write_line(&mut self.out, &row.with_delivery_count(delivery_count))?)
    }
}

/// `earliest`, `latest`, an offset, or `@` with a time.
pub fn parse_position(text: &str) -> Result<Position, String> {
    match text {
        "earliest" => Ok(Position::Earliest),
        "latest" => Ok(Position::Latest),
        _ => match text.strip_prefix('@') {
            Some(time) => parse_timestamp(time).map(|ms| Position::Timestamp(WallMs(ms))),
            None => match text.parse() {
                Ok(offset) if offset >= 0 => Ok(Position::Offset(Offset(offset))),
                _ => Err("expected `earliest`, `latest`, an offset, or `@` with a time".to_owned()),
            },
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_words_offsets_or_times() {
        assert_eq!(parse_position("earliest"), Ok(Position::Earliest));
        assert_eq!(parse_position("latest"), Ok(Position::Latest));
        assert_eq!(parse_position("42"), Ok(Position::Offset(Offset(42))));
        assert_eq!(parse_position("@1500"), Ok(Position::Timestamp(WallMs(1500))));
        assert_eq!(parse_position("@1970-01-01T00:00:01.5Z"), Ok(Position::Timestamp(WallMs(1500))));
        for wrong in ["", "-1", "oldest", "@", "@yesterday"] {
            assert!(parse_position(wrong).is_err(), "{wrong}");
        }
        assert_eq!(Start::parse("-10"), Ok(Start::BeforeEnd(10)));
        assert_eq!(Start::parse("10"), Ok(Start::At(Position::Offset(Offset(10)))));
    }
}
