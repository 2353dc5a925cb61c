//! The loop of a source task.
//!
//! Each poll is one query for each table, whose rows are streamed: memory holds two batches, whatever the table's size.
//! Every batch ends at a position from which a successor can resume.
//!
//! A place is a row's sort key: its timestamp, its counter (the incrementing column) or a digest that breaks ties. A
//! position is the place up to which rows are read, and a bound is the upper limit of one poll. The horizon is the set
//! of open transactions that could still commit rows below the bound; a poll waits for them or stays before their
//! start.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connect_api::{
    Context, Data, Error, Lag, Object, Record, Result, SourceBatch, SourceOffset, SourceOffsets, SourcePartition,
    WarningKind, Warnings,
};
use tokio::sync::mpsc::Sender;

use super::cursor::{Order, Place, Position};
use super::decode::Decoder;
use super::horizon::{self, Bound, Horizon};
use super::keyless::Checksum;
use super::recent::{Past, RecentRows};
use super::sent::RowIds;
use super::settings::Settings;
use super::tables;
use super::uncommitted::{self, WrittenPlaces};
use super::zone::LocalColumn;
use crate::database::{Connection, Purpose, Row, Rows};
use crate::dialect::TableName;

const BATCH_ROWS_MAX: usize = 10_000;
/// A batch ends with the row that reaches this size.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// The pause between two looks at the open transactions starts at the first and grows to the second.
const WAIT_STEP: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));
/// After this long, the transaction that holds the task back is reported.
const WAIT_WARNING: Duration = Duration::from_secs(30);
/// The subject of the warnings about open transactions.
const TRANSACTIONS: &str = "open transactions";
const UNCOMMITTED: &str = "uncommitted rows";

/// Polls the inputs of one task, and sends their rows in batches.
pub struct Reader {
    connection: Connection,
    /// The session that sees uncommitted rows, if the server hides its transactions.
    dirty_connection: Option<Connection>,
    /// Whether rows can appear behind a position, since the server does not show every open transaction.
    has_late_rows: bool,
    settings: Settings,
    inputs: Vec<Input>,
    batches: Sender<SourceBatch>,
    warnings: Warnings,
}

/// A table or the query.
struct Input {
    table: Option<TableName>,
    /// What follows `FROM`, with the alias `t`.
    relation: String,
    topic: Arc<str>,
    partition: SourcePartition,
    position: Position,
    /// `None` if no row can appear behind the position.
    recent: Option<RecentRows>,
    /// Kept between polls, so that records share their schema while the columns stay the same.
    decoder: Option<Arc<Decoder>>,
    /// Since when polls have ended before an uncommitted row, without reading any other.
    blocked_since: Option<Instant>,
    /// For a position among rows that have no key.
    checksum: Option<Checksum>,
    /// Whether the position is still the stored one, and unchecked.
    is_resuming: bool,
}

/// What one poll reads from an input.
struct Scan {
    decoder: Arc<Decoder>,
    order: Order,
    /// The order of the recent rows, if columns were added since.
    former_order: Option<Order>,
    bound: Bound,
}

impl Reader {
    pub async fn open(context: &Context, offsets: &SourceOffsets, batches: Sender<SourceBatch>) -> Result<Self> {
        let mut settings = Settings::new(&context.config, &context.access)?;
        let mut connection = Connection::open(context, Purpose::Read).await?;
        let wants_late_rows = settings.awaits_transactions && !settings.is_bulk();
        let mut dirty_connection = None;
        let mut has_late_rows = false;
        if wants_late_rows {
            check_delivery(&mut connection, context).await?;
            if !horizon::is_visible(&mut connection).await? {
                settings.awaits_transactions = false;
                dirty_connection = Some(uncommitted::connect(context).await?);
            }
            has_late_rows = dirty_connection.is_some() || horizon::is_replica(&mut connection).await?;
        }

        let mut initial = Position::default();
        initial.place.counter = settings.initial_counter.filter(|_| settings.uses_counter);
        initial.place.timestamp = match settings.initial_timestamp_ms.filter(|_| settings.uses_timestamp) {
            Some(-1) => Some(horizon::now(&mut connection).await?),
            other => other.map(|millis| millis * 1000),
        };

        let mut inputs: Vec<_> = match &settings.query {
            Some(query) => vec![Input::of_query(query, &settings, offsets, &initial)?],
            None => {
                let input = |table| Input::of_table(table, &settings, offsets, &initial);
                tables::of_task(&context.config)?.into_iter().map(input).collect::<Result<_>>()?
            }
        };

        // What has arrived late on a former standby is looked for once more.
        let count = inputs.len();
        for input in inputs.iter_mut().filter(|_| wants_late_rows) {
            let recent = RecentRows::load(&input.partition, offsets, &input.position, count)?;
            input.recent = Some(recent).filter(|recent| has_late_rows || !recent.sent.counts.is_empty());
        }

        let warnings = context.warnings.clone();
        Ok(Self { connection, dirty_connection, has_late_rows, settings, inputs, batches, warnings })
    }

    /// Polls until something fails.
    pub async fn run(mut self) -> Error {
        if self.settings.uses_timestamp && self.settings.initial_timestamp_ms == Some(-1) {
            // Otherwise a restart before the first row would skip to a later "now".
            let offsets = self.inputs.iter_mut().flat_map(|input| input.take_offsets(&self.settings)).collect();
            send(&self.batches, SourceBatch { offsets, ..SourceBatch::default() }).await;
        }
        loop {
            if let Err(error) = self.poll().await {
                return error;
            }
            tokio::time::sleep(self.settings.interval).await;
        }
    }

    async fn poll(&mut self) -> Result<()> {
        let mut scans = Vec::with_capacity(self.inputs.len());
        for input in &mut self.inputs {
            let scan = input.plan(&mut self.connection, &self.settings).await;
            scans.push(scan.map_err(|error| input.locate(error, &self.settings))?);
        }

        // The counters are noted first: a transaction that has drawn a lower one is then listed or has ended.
        if !self.settings.is_bulk() {
            let timestamp = self.await_horizon().await?.timestamp(&self.settings);
            for scan in &mut scans {
                scan.bound.timestamp = timestamp;
            }
        }

        for (input, scan) in self.inputs.iter_mut().zip(scans) {
            // A transaction that a former standby has hidden may still be open.
            let is_settled = input.position.place.timestamp.is_none_or(|read| read < scan.bound.timestamp);
            let is_last = !self.has_late_rows && is_settled;
            for order in scan.former_order.iter().chain([&scan.order]) {
                let late = input.read_late(
                    (&scan.decoder, order),
                    is_last,
                    &mut self.connection,
                    &self.settings,
                    &self.batches,
                );
                late.await.map_err(|error| input.locate(error, &self.settings))?;
            }
            if let Some(recent) = input.recent.take_if(|_| is_last) {
                let offsets = [input.take_offsets(&self.settings), recent.sent.into_deletions()].concat();
                send(&self.batches, SourceBatch { offsets, ..SourceBatch::default() }).await;
            }

            let sessions = (&mut self.connection, self.dirty_connection.as_mut());
            let read = input.read(&scan, sessions, &self.settings, &self.batches, &self.warnings).await;
            read.map_err(|error| input.locate(error, &self.settings))?;
        }

        send(&self.batches, behind_by(self.report_uncommitted_rows())).await;
        Ok(())
    }

    /// Returns the longest time for which an input has waited for one.
    fn report_uncommitted_rows(&self) -> Duration {
        let waits = self.inputs.iter().filter_map(|input| Some((input.blocked_since?.elapsed(), &*input.topic)));
        let (wait, topic) = waits.max().unwrap_or_default();
        if wait > WAIT_WARNING {
            let message = format!(
                "no new row for {topic} is read until the transaction ends that has written an earlier one. End it, \
                 or set open.transactions=ignore."
            );
            self.warnings.raise(WarningKind::StalledInput, UNCOMMITTED, message);
        } else {
            self.warnings.clear(WarningKind::StalledInput, UNCOMMITTED);
        }
        wait
    }

    async fn await_horizon(&mut self) -> Result<Horizon> {
        let start = Instant::now();
        let mut horizon = Horizon::new(&mut self.connection, &self.settings).await?;
        while let Some(blocker) = horizon.blocker() {
            if start.elapsed() > WAIT_WARNING {
                self.warn_of(blocker);
            }
            send(&self.batches, behind_by(start.elapsed())).await;
            tokio::time::sleep(start.elapsed().clamp(WAIT_STEP.0, WAIT_STEP.1)).await;
            horizon.refresh(&mut self.connection).await?;
        }

        match &horizon.oldest {
            Some((blocker, age)) if *age > WAIT_WARNING => self.warn_of(blocker),
            _ => self.warnings.clear(WarningKind::StalledInput, TRANSACTIONS),
        }
        Ok(horizon)
    }

    fn warn_of(&self, blocker: &str) {
        let message = format!("no new row is read until {blocker} ends. End it, or set open.transactions=ignore.");
        self.warnings.raise(WarningKind::StalledInput, TRANSACTIONS, message);
    }
}

impl Input {
    fn of_table(table: TableName, settings: &Settings, offsets: &SourceOffsets, initial: &Position) -> Result<Self> {
        let (partition, offset) = tables::find_offset(&table, settings, offsets);
        let relation = format!("{} t", settings.dialect.table(&table));
        let topic = tables::topic(&table, settings).into();
        Ok(Self {
            table: Some(table),
            relation,
            topic,
            partition,
            position: start(offset, initial)?,
            recent: None,
            decoder: None,
            blocked_since: None,
            checksum: offset.and_then(Checksum::parse),
            is_resuming: true,
        })
    }

    fn of_query(query: &str, settings: &Settings, offsets: &SourceOffsets, initial: &Position) -> Result<Self> {
        let partition = SourcePartition::new([("query", "query")]);
        let offset = offsets.get(&partition);
        let position = start(offset, initial)?;
        // The line break ends a comment.
        let relation = format!("({query}\n) t");
        let topic = settings.topic_prefix.as_str().into();
        Ok(Self {
            table: None,
            relation,
            topic,
            partition,
            position,
            recent: None,
            decoder: None,
            blocked_since: None,
            checksum: offset.and_then(Checksum::parse),
            is_resuming: true,
        })
    }

    /// Describes the input, and notes its highest counter.
    async fn plan(&mut self, connection: &mut Connection, settings: &Settings) -> Result<Scan> {
        let columns = match &self.table {
            Some(table) => connection.describe_table(table).await?.ok_or_else(|| {
                Error::config("it does not exist").with_remedy("Create it, or remove it from the connector's tables.")
            })?,
            None => connection.describe(&self.relation).await?,
        };
        let names = self.table.as_ref().map(|table| tables::qualified_names(table, settings)).unwrap_or_default();
        let finds_late_rows = self.recent.is_some();
        let build_order = |columns: &[_]| Order::new(settings, &names, columns, finds_late_rows);
        let order = build_order(&columns)?;
        let former_order = self.recent.as_mut().and_then(|recent| recent.former_order(&order, &columns, build_order));
        self.prepare_resumption(&order, connection, settings).await?;

        let decoder = match self.decoder.take().filter(|decoder| decoder.columns == columns) {
            Some(decoder) => decoder,
            None => Arc::new(Decoder::new(self.table.as_ref().map_or("", |table| &table.name), columns, settings)?),
        };
        self.decoder = Some(Arc::clone(&decoder));

        let mut bound = Bound::default();
        if let Some(counter) = order.counter.as_ref().filter(|_| !settings.uses_timestamp) {
            let rows = connection.query(&format!("SELECT MAX({counter}) FROM {}", self.relation)).await?;
            let highest = rows.first().and_then(|row| row.text(0));
            bound.counter = highest.map(str::parse).transpose().map_err(|_| {
                Error::config("its counter is not an integer of 64 bits").with_remedy("Choose another column.")
            })?;
        }
        Ok(Scan { decoder, order, former_order, bound })
    }

    /// Makes sure that reading skips no row of a timestamp that an earlier task has read in part.
    async fn prepare_resumption(
        &mut self,
        order: &Order,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<()> {
        if !std::mem::take(&mut self.is_resuming) || self.position.place.digest.is_none() {
            return Ok(());
        }

        if order.has_other_digest(&self.position.place) {
            self.position = self.position.before_timestamp();
            self.checksum = None;
        } else if order.digests_whole_rows() {
            // A table's row changes only with its timestamp, and then leaves the others in their order.
            let stored = self.checksum.filter(|_| settings.reads_derived_rows);
            let past = Past { relation: &self.relation, order, position: &self.position };
            self.checksum = Some(Checksum::verify(stored, past, connection).await?);
        }
        Ok(())
    }

    /// Sends the rows that have appeared behind the position. `is_last` on a server that hides nothing any more.
    async fn read_late(
        &mut self,
        (decoder, order): (&Decoder, &Order),
        is_last: bool,
        connection: &mut Connection,
        settings: &Settings,
        batches: &Sender<SourceBatch>,
    ) -> Result<()> {
        let Some(recent) = &mut self.recent else { return Ok(()) };
        // The query outlives the batches, whose offsets change the input.
        let relation = self.relation.clone();
        let position = self.position.clone();
        let past = Past { relation: &relation, order, position: &position };
        let Some(start) = recent.find_late(past, settings.reads_derived_rows, is_last, connection).await? else {
            return Ok(());
        };

        let mut rows = past.read(&start, &decoder.columns, connection).await?;
        let mut batch = SourceBatch::default();
        let mut bytes = 0;
        while let Some(found) = rows.next().await? {
            let is_late = |recent: &&mut RecentRows| !recent.sent.contains(found.id);
            let Some(recent) = self.recent.as_mut().filter(is_late) else { continue };
            recent.sent.insert(&found.place, found.id);
            bytes += decoder.size(&found.row);
            self.add_record(&found.row, decoder, settings, &mut batch);

            if batch.records.len() + batch.unreadable.len() >= BATCH_ROWS_MAX || bytes >= BATCH_BYTES_MAX {
                let offsets = self.take_offsets(settings);
                send(batches, SourceBatch { offsets, has_more: true, ..std::mem::take(&mut batch) }).await;
                bytes = 0;
            }
        }

        send(batches, SourceBatch { offsets: self.take_offsets(settings), ..batch }).await;
        Ok(())
    }

    /// Sends the rows between the position and the scan's bound, and advances the position with each batch.
    async fn read(
        &mut self,
        scan: &Scan,
        (connection, mut dirty_connection): (&mut Connection, Option<&mut Connection>),
        settings: &Settings,
        batches: &Sender<SourceBatch>,
        warnings: &Warnings,
    ) -> Result<()> {
        let Scan { decoder, order, bound, .. } = scan;
        self.report_counter_reset(bound, warnings);
        let mut bound = *bound;
        if let Some(expression) = order.local_timestamp() {
            let column = LocalColumn { expression, relation: &self.relation, topic: &self.topic, zone: &settings.zone };
            bound.timestamp = column.safe_bound(bound.timestamp, connection, warnings).await?;
        }

        let places = |bound| order.query(&self.relation, &[], &self.position, bound);
        let mut suffix = settings.suffix.as_str();
        if !suffix.is_empty() && order.has_ties() {
            bound = limited_bound(connection, &format!("{} {suffix}", places(bound)), order, bound).await?;
            suffix = "";
        }

        let mut is_blocked = false;
        if let Some(dirty) = dirty_connection.take_if(|_| order.digests_whole_rows())
            && let Some(first) = uncommitted::first_timestamp(connection, dirty, &places(bound), order).await?
        {
            bound.timestamp = first;
            is_blocked = true;
        }

        let query = |columns| format!("{} {suffix}", order.query(&self.relation, columns, &self.position, bound));
        let rows = connection.stream(&query(&decoder.columns)).await?;
        let mut written = match dirty_connection {
            Some(connection) => Some(WrittenPlaces::read(connection, &query(&[]), order).await?),
            None => None,
        };

        let start = self.position.clone();
        self.send_rows(rows, written.as_mut(), scan, settings, batches).await?;

        is_blocked |= written.is_some_and(|written| !written.is_done());
        let earlier_since = self.blocked_since.filter(|_| self.position == start);
        self.blocked_since = is_blocked.then(|| earlier_since.unwrap_or_else(Instant::now));
        Ok(())
    }

    /// Sends rows in batches, up to the first place that is written and not committed.
    async fn send_rows(
        &mut self,
        mut rows: Rows<'_>,
        mut written: Option<&mut WrittenPlaces<'_>>,
        Scan { decoder, order, .. }: &Scan,
        settings: &Settings,
        batches: &Sender<SourceBatch>,
    ) -> Result<()> {
        // The query repeats the rows that were already read at the place where it resumes.
        let resumed_place = self.position.place.clone();
        let rows_to_skip = self.position.rows_read.unwrap_or(0);

        let mut batch = SourceBatch::default();
        let mut bytes = 0;
        let mut last_place = resumed_place.clone();
        let mut rows_at_place = 0;
        let mut ids = RowIds::default();
        while let Some(row) = rows.next().await? {
            let place = order.place(&row, decoder.columns.len())?;
            if let Some(written) = &mut written
                && !written.pass(&place).await?
            {
                break;
            }

            // A counter that is not unique has no order among its rows, so they stay together if they can.
            let is_boundary = place != last_place || settings.is_bulk();
            let batch_rows = batch.records.len() + batch.unreadable.len();
            let is_full = batch_rows >= BATCH_ROWS_MAX || bytes >= BATCH_BYTES_MAX;
            let ends_timestamp = order.digests_whole_rows() && place.timestamp != last_place.timestamp;
            if ends_timestamp {
                self.checksum = Some(Checksum::default());
            } else if let Some(checksum) = self.checksum.as_mut().filter(|_| is_boundary) {
                checksum.add(&last_place, rows_at_place);
            }

            let may_end = if order.digests_whole_rows() { ends_timestamp } else { is_boundary };
            if is_full || (may_end && batch_rows >= settings.batch_rows) {
                let place = if ends_timestamp { last_place.whole_timestamp() } else { last_place.clone() };
                self.position = Position { place, rows_read: (!is_boundary).then_some(rows_at_place) };
                let offsets = self.take_offsets(settings);
                send(batches, SourceBatch { offsets, has_more: true, ..std::mem::take(&mut batch) }).await;
                bytes = 0;
            }

            last_place = place;
            rows_at_place = if is_boundary { 1 } else { rows_at_place + 1 };
            if let Some(recent) = &mut self.recent {
                recent.sent.insert(&last_place, ids.next(&last_place, order.version(&row, decoder.columns.len())));
            }
            if rows_at_place > rows_to_skip || last_place != resumed_place {
                bytes += decoder.size(&row);
                self.add_record(&row, decoder, settings, &mut batch);
            }
        }

        if !batch.records.is_empty() || !batch.unreadable.is_empty() {
            let is_complete = written.is_none_or(|written| written.is_done());
            let place = if is_complete { final_place(last_place, order, settings) } else { last_place };
            self.position = Position { place, rows_read: None };
            send(batches, SourceBatch { offsets: self.take_offsets(settings), ..batch }).await;
        }
        Ok(())
    }

    fn add_record(&self, row: &Row, decoder: &Decoder, settings: &Settings, batch: &mut SourceBatch) {
        match decoder.decode(row, settings) {
            Ok(value) => batch.records.push(Record::new(Arc::clone(&self.topic), Data::NULL, value)),
            Err(error) => batch.unreadable.push(self.locate(error, settings)),
        }
    }

    /// A table that is created again, or whose sequence is restarted, has new rows below the position.
    fn report_counter_reset(&self, bound: &Bound, warnings: &Warnings) {
        match bound.counter.zip(self.position.place.counter) {
            Some((highest, read)) if highest < read => {
                let message = format_args!(
                    "the counter for {} is below its offset {read}. If it has started again, new rows are skipped: \
                     stop the connector and reset that offset.",
                    self.topic
                );
                warnings.raise(WarningKind::StalledInput, &self.topic, message);
            }
            _ => warnings.clear(WarningKind::StalledInput, &self.topic),
        }
    }

    /// The offset of the position, and those of the recent rows that are not stored yet.
    fn take_offsets(&mut self, settings: &Settings) -> Vec<SourceOffset> {
        if settings.is_bulk() {
            return Vec::new();
        }

        let mut offset = self.position.to_offset();
        if let Some(checksum) = self.checksum.filter(|_| self.position.place.digest.is_some()) {
            checksum.store(&mut offset);
        }
        let pages = self.recent.as_mut().map(|recent| recent.store(&self.position, &mut offset));

        let mut offsets = pages.unwrap_or_default();
        offsets.push(SourceOffset { partition: self.partition.clone(), offset: Some(offset) });
        offsets
    }

    fn locate(&self, error: Error, settings: &Settings) -> Error {
        match &self.table {
            Some(table) => error.about(format_args!("the table {}", settings.dialect.table(table))),
            None => error.about("the query"),
        }
    }
}

/// The connector's delivery is known from its keys alone, and is weaker on a standby.
async fn check_delivery(connection: &mut Connection, context: &Context) -> Result<()> {
    if !horizon::is_standby(connection).await? {
        return Ok(());
    }

    let problem = Error::config("a standby does not see all transactions, so a row that commits very late is missed")
        .with_remedy("For exactly-once delivery, read from the primary.");
    let support = context.config.properties().get("exactly.once.support");
    if support.is_some_and(|support| support.trim().eq_ignore_ascii_case("required")) {
        return Err(problem);
    }
    context.warnings.raise(WarningKind::WeakDelivery, TRANSACTIONS, problem);
    Ok(())
}

fn start(offset: Option<&Object>, initial: &Position) -> Result<Position> {
    offset.map_or_else(|| Ok(initial.clone()), Position::parse)
}

/// The bound that includes all rows of the last place in a limited query of places. The limit itself could part them.
async fn limited_bound(connection: &mut Connection, query: &str, order: &Order, mut bound: Bound) -> Result<Bound> {
    let mut rows = connection.stream(query).await?;
    while let Some(row) = rows.next().await? {
        let place = order.place(&row, 0)?;
        match place.timestamp {
            Some(timestamp) => bound.timestamp = timestamp + 1,
            None => bound.counter = place.counter,
        }
    }
    Ok(bound)
}

/// After the last row of a query its timestamp is complete, unless a suffix has limited the rows.
fn final_place(last: Place, order: &Order, settings: &Settings) -> Place {
    if settings.uses_counter || !settings.suffix.is_empty() && !order.has_ties() {
        return last;
    }
    last.whole_timestamp()
}

fn behind_by(time: Duration) -> SourceBatch {
    SourceBatch { lag: Lag { ms: time.as_millis().try_into().ok(), ..Lag::default() }, ..SourceBatch::default() }
}

async fn send(batches: &Sender<SourceBatch>, batch: SourceBatch) {
    batches.send(batch).await.expect("the task that drives the reader holds the receiver");
}
