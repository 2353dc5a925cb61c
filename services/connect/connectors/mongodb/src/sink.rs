//! The task: sends the records' statements in order, one command at a time.
//!
//! Invariants:
//! * An offset is reported only when every record below it is durable or skipped.
//! * Nothing is written beyond a record that fails the task, and the offsets before it are reported first. Otherwise
//!   every restart would add documents with random ids again.

use std::collections::BTreeMap;

use highwater_connect_api::repair::{self, Document, DocumentStore, Identity};
use highwater_connect_api::{
    Context, Error, ErrorKind, Flush, Origin, Pending, Record, Rejections, Result, Sink, SinkBatch, SinkOffsets,
    TopicIds, TopicPartition, WarningKind,
};
use highwater_connect_net::warn_while_stalled;

use crate::id::origin;
use crate::identities::Identities;
use crate::lease::Lease;
use crate::listing;
use crate::namespace::Namespace;
use crate::primary::Primary;
use crate::response::Stop;
use crate::settings::{Effect, Settings, Tolerance, TopicSettings};
use crate::statement::{Command, Filter, Statement};

/// The most bytes in a command with several statements.
const RUN_BYTES_MAX: usize = 4 * 1024 * 1024;
const STALLED: &str = "MongoDB has not confirmed a write. Check that a majority of its members runs and holds no lock.";
const TAKEOVER_STALLED: &str = "MongoDB has not confirmed a lease, or an earlier one has not ended. Check that a \
                                majority of its members runs and holds no lock, and that its clock was not set back.";

pub(crate) struct MongoSink {
    settings: Settings,
    writer: Writer,
    identities: Identities,
    /// An error that is held back until the offsets before it are reported.
    failure: Option<Error>,
}

struct Writer {
    context: Context,
    primary: Primary,
    lease: Lease,
    /// What the next flush reports.
    done: SinkOffsets,
    /// For each consumed topic with a rate limit, the commands since its last pause.
    commands: BTreeMap<String, u32>,
}

/// Consecutive records that fit one command.
struct Run<'a> {
    settings: &'a TopicSettings,
    namespace: Namespace,
    statements: Vec<Statement>,
    /// The origin of each statement.
    origins: Vec<&'a Origin>,
    bytes: usize,
}

impl MongoSink {
    pub(crate) fn new(context: Context, settings: Settings, primary: Primary) -> Self {
        let identities = Identities::new(context.warnings.clone());
        let lease = Lease::new(settings.database(), &context);
        let writer = Writer { context, primary, lease, done: SinkOffsets::new(), commands: BTreeMap::new() };
        Self { settings, writer, identities, failure: None }
    }

    async fn write_batch(&mut self, batch: SinkBatch, rejections: &mut dyn Rejections) -> Result<()> {
        let mut run: Option<Run<'_>> = None;
        for record in &batch.records {
            let settings = self.settings.of(&record.topic)?;
            match settings.translate(record) {
                Ok(Effect::Nothing) => {}
                Ok(Effect::Truncation) => {
                    self.writer.maybe_write(run.take(), rejections).await?;
                    self.writer.skip_truncation(record, settings)?;
                }
                Ok(Effect::Write(namespace, statement)) => {
                    if self.identities.may_stop(record, &statement, settings) {
                        self.writer.maybe_write(run.take(), rejections).await?;
                    }
                    self.identities.check(record, &namespace, &statement, settings, &self.writer.primary).await?;

                    let complete = run.take_if(|run| !run.accepts(settings, &namespace, &statement));
                    self.writer.maybe_write(complete, rejections).await?;
                    run.get_or_insert_with(|| Run::new(settings, namespace)).push(origin(record), statement);
                }
                Err(error) => {
                    self.writer.maybe_write(run.take(), rejections).await?;
                    self.writer.reject(settings.tolerance, origin(record), error, rejections).await?;
                }
            }
        }

        self.writer.maybe_write(run, rejections).await?;
        self.writer.done.extend(batch.ends);
        Ok(())
    }

    /// An error shows only if the task goes on, so that one which stops still reports its offsets.
    async fn release(&mut self) {
        if let Err(error) = self.writer.lease.release(&self.writer.primary).await {
            self.failure.get_or_insert(error);
        }
    }

    fn maybe_fail(&self) -> Result<()> {
        match &self.failure {
            Some(error) if self.writer.done.is_empty() => Err(error.clone()),
            _ => Ok(()),
        }
    }
}

impl Sink for MongoSink {
    fn open<'a>(
        &'a mut self,
        partitions: &'a [TopicPartition],
        _committed: &'a SinkOffsets,
        topic_ids: &'a TopicIds,
    ) -> Pending<'a, Result<SinkOffsets>> {
        Box::pin(async move {
            let Writer { context, primary, lease, .. } = &mut self.writer;
            if !context.is_trial {
                let takeover = lease.open(primary, partitions, topic_ids);
                warn_while_stalled(&context.warnings, "lease", TAKEOVER_STALLED, takeover).await?;
            }
            Ok(SinkOffsets::new())
        })
    }

    fn put<'a>(&'a mut self, batch: SinkBatch, rejections: &'a mut dyn Rejections) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            if self.failure.is_none() && !self.writer.context.is_trial {
                self.failure = self.write_batch(batch, rejections).await.err();
            }
            if self.failure.is_some() {
                self.release().await;
            }
            self.maybe_fail()
        })
    }

    fn flush(&mut self, flush: Flush) -> Pending<'_, Result<SinkOffsets>> {
        Box::pin(async move {
            self.maybe_fail()?;
            if flush == Flush::All {
                self.release().await;
            }
            Ok(std::mem::take(&mut self.writer.done))
        })
    }

    fn follows_repairs(&self) -> bool {
        self.settings.follows_repairs()
    }

    fn documents(&mut self) -> Option<&mut dyn DocumentStore> {
        Some(self)
    }

    fn close(&mut self, partitions: &[TopicPartition]) {
        self.writer.done.retain(|partition, _| !partitions.contains(partition));
        self.writer.lease.close(partitions);
    }
}

impl DocumentStore for MongoSink {
    fn target(&self, topic: &str) -> Result<Option<String>> {
        let settings = self.settings.of(topic)?;
        settings.follows_repairs().then(|| Ok(settings.namespace(topic)?.to_string())).transpose()
    }

    fn may_delete(&self, topic: &str) -> bool {
        self.settings.of(topic).is_ok_and(|settings| settings.repair_deletes == Some(true))
    }

    fn identify(&self, record: &Record, target: &str) -> Identity {
        let effect = self.settings.of(&record.topic).ok().and_then(|settings| settings.translate(record).ok());
        match effect {
            Some(Effect::Write(_, statement)) if statement.command == Command::Delete => Identity::Nothing,
            Some(Effect::Write(namespace, statement)) => {
                let id = listing::written_id(&statement).filter(|_| namespace.to_string() == target);
                id.map_or(Identity::Unknown, Identity::Id)
            }
            Some(Effect::Nothing | Effect::Truncation) | None => Identity::Nothing,
        }
    }

    fn list<'a>(&'a mut self, topic: &'a str, after: Option<&'a Document>) -> Pending<'a, Result<Vec<Document>>> {
        Box::pin(async move {
            let namespace = self.settings.of(topic)?.namespace(topic)?;
            let ids = self.writer.primary.ids_after(&namespace, after.map(listing::stored_id).transpose()?).await;
            ids.map_err(|error| error.about(&namespace))?.iter().map(listing::listed).collect()
        })
    }

    fn delete<'a>(&'a mut self, topic: &'a str, documents: &'a [Document]) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            self.maybe_fail()?;
            let namespace = self.settings.of(topic)?.namespace(topic)?;
            let delete = |document| Statement::delete(Filter::by_id(listing::stored_id(document)?)?);
            let statements = documents.iter().map(delete).collect::<Result<Vec<_>>>()?;
            match self.writer.lease.write(&self.writer.primary, &namespace, &statements).await? {
                Some(Stop { error, .. }) => Err(error.about(&namespace)),
                None => Ok(()),
            }
        })
    }
}

impl Writer {
    /// Writes a run, and continues after each record that is skipped.
    async fn maybe_write(&mut self, run: Option<Run<'_>>, rejections: &mut dyn Rejections) -> Result<()> {
        let Some(run) = run else { return Ok(()) };
        let subject = run.namespace.to_string();

        let mut start = 0;
        while start < run.statements.len() {
            let origins = &run.origins[start..];
            let response = self.lease.write(&self.primary, &run.namespace, &run.statements[start..]);
            let outcome = warn_while_stalled(&self.context.warnings, &subject, STALLED, response).await;
            let Some(Stop { index, error, .. }) = outcome.map_err(|error| error.about(&subject))? else {
                self.mark_done(origins);
                break;
            };

            self.mark_done(&origins[..index]);
            if error.kind != ErrorKind::Data {
                return Err(error.about(&subject));
            }
            self.reject(run.settings.tolerance, origins[index], error.about(&subject), rejections).await?;
            start += index + 1;
        }

        self.maybe_pause(&run).await;
        Ok(())
    }

    async fn reject(
        &mut self,
        tolerance: Tolerance,
        origin: &Origin,
        error: Error,
        rejections: &mut dyn Rejections,
    ) -> Result<()> {
        let place = format!("offset {} of {}", origin.offset, origin.partition);
        match tolerance {
            Tolerance::Report => rejections.reject(origin, error).await?,
            Tolerance::Fail => return Err(error.about(format_args!("{place}, with mongo.errors.tolerance=none"))),
            Tolerance::Skip => {
                let message =
                    format!("{place} is skipped; to write it, correct it and produce it again: {}", error.cause);
                self.context.warnings.skip(1, "rejected records, by mongo.errors.tolerance");
                self.context.warnings.raise(WarningKind::SkippedRecord, &origin.partition.topic, message);
            }
        }
        self.mark_done(&[origin]);
        Ok(())
    }

    /// Only a repair applies a truncation: a collection may hold several tables, and other partitions may be ahead.
    fn skip_truncation(&mut self, record: &Record, settings: &TopicSettings) -> Result<()> {
        let origin @ Origin { partition, offset } = origin(record);
        if settings.follows_repairs() && !repair::is_announced(record) {
            return Err(Error::config(format_args!("offset {offset} of {partition} is a truncation without a repair"))
                .with_remedy("Delete the table's documents yourself, and set repair.delete.enabled=false."));
        }
        self.context.warnings.skip(1, "truncate events");
        self.mark_done(&[origin]);
        Ok(())
    }

    fn mark_done(&mut self, origins: &[&Origin]) {
        let by_partition = origins.chunk_by(|earlier, later| earlier.partition == later.partition);
        for last in by_partition.filter_map(<[_]>::last) {
            self.done.insert(TopicPartition::clone(&last.partition), last.offset + 1);
        }
    }

    async fn maybe_pause(&mut self, run: &Run<'_>) {
        if run.settings.commands_per_pause == 0 {
            return;
        }
        let commands = self.commands.entry(run.origins[0].partition.topic.clone()).or_default();
        *commands = (*commands + 1) % run.settings.commands_per_pause;
        if *commands == 0 {
            tokio::time::sleep(run.settings.pause).await;
        }
    }
}

impl<'a> Run<'a> {
    fn new(settings: &'a TopicSettings, namespace: Namespace) -> Self {
        Self { settings, namespace, statements: Vec::new(), origins: Vec::new(), bytes: 0 }
    }

    fn accepts(&self, settings: &TopicSettings, namespace: &Namespace, statement: &Statement) -> bool {
        std::ptr::eq(self.settings, settings)
            && self.namespace == *namespace
            && self.statements.last().is_none_or(|last| last.command == statement.command)
            && self.statements.last().is_none_or(|last| last.is_write_once == statement.is_write_once)
            && self.statements.len() < settings.statements_max
            && self.bytes + statement.size_bytes() <= RUN_BYTES_MAX
    }

    fn push(&mut self, origin: &'a Origin, statement: Statement) {
        self.bytes += statement.size_bytes();
        self.statements.push(statement);
        self.origins.push(origin);
    }
}
