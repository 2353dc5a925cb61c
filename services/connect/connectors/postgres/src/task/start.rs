//! Starts a task: checks its tables, and opens the stream at its offset or recovers from an interruption.

use highwater_connect_api::{Error, Result, WarningKind};
use highwater_connect_net::warn_while_stalled;

use super::Shared;
use crate::catalog;
use crate::connection::Connection;
use crate::exclusions;
use crate::interruption::Interruption;
use crate::landmark::{self, Landmark};
use crate::offset::Offset;
use crate::pgoutput::Lsn;
use crate::settings::SnapshotMode;
use crate::shape::Shape;
use crate::slot::{self, Replication, Slot};
use crate::snapshot::Progress;
use crate::stream::Stream;
use crate::survey::{self, Problems, Survey};
use crate::timeline::Timeline;

impl Shared {
    /// Reports the listed tables that are missing. A snapshot without any table and without a stream is an error, and
    /// so is one that would have excluded rows.
    pub(super) async fn check_included(&mut self) -> Result<()> {
        let tables = catalog::tables(&mut self.connection, &self.settings, self.publications.candidates()).await?;
        for (table, problem) in catalog::missing(&self.settings, &tables)? {
            if tables.is_empty() {
                return Err(problem);
            }
            self.context.warnings.raise(WarningKind::UncapturedTable, &table, problem);
        }

        if let Some(problem) = exclusions::bypassed(&mut self.connection, &self.settings, &tables).await? {
            return Err(problem);
        }
        exclusions::report(&mut self.connection, &self.settings, &tables, &self.context.warnings).await
    }

    /// Begins the history if there is none, and adds the tables that changed filters have included.
    pub(super) async fn first_survey(&mut self, offset: &mut Offset, problems: Problems) -> Result<Survey> {
        let survey = Survey::take(self, problems).await?;
        survey.check_writes(self)?;
        offset.statistics_epoch.get_or_insert_with(|| survey.statistics.epoch.clone());

        let filters = self.settings.filters_hash();
        match offset.filters.replace(filters.clone()) {
            None => survey.adopt(self, None),
            Some(earlier) if earlier != filters => {
                let wants_rows = self.settings.snapshot_mode != SnapshotMode::NoData;
                self.newly_published.retain(|table| self.history.entry(*table).is_some());
                survey.adopt(self, wants_rows.then_some("it was included after the first snapshot"));
            }
            Some(_) => {}
        }
        Ok(survey)
    }

    /// Prepares the publications and the slot, and returns the offset to start from.
    pub(super) async fn open_stream(&mut self, stored: Option<&Offset>) -> Result<(Offset, Stream, Problems)> {
        let Self { context, settings, connection, .. } = self;
        slot::check_server(connection).await?;
        let mut replication = Connection::open(&settings.server, context, true).await.map_err(|error| {
            let remedy =
                "Check max_wal_senders. A pooler must pass replication connections on, as PgBouncer 1.23 does.";
            Error { remedy: error.remedy.or_else(|| Some(remedy.to_owned())), ..error }
        })?;
        let slot = Slot::acquire(connection, settings, context).await?;
        let timeline = Timeline::identify(&mut replication).await?;
        let server_start_us = landmark::server_start_us(connection).await?;
        let mut interruption = None;
        if let Some(offset) = stored {
            interruption = Interruption::find(offset, slot, timeline, &mut replication, settings).await?;
            if interruption.is_none() {
                interruption = self.find_restore(offset, slot, server_start_us).await?;
            }
        }

        let mut offset = self.starting_offset(stored, interruption.as_ref())?;
        offset.timeline = Some(timeline);

        let starts_over = self.settings.snapshot_mode.repeats() && !matches!(slot, Slot::Confirmed(_));
        let is_first = stored.is_none() || starts_over;
        self.publications.prepare(&mut self.connection, &self.settings, is_first).await?;
        let mut problems = survey::publish(self).await?;
        let oids = self.history.shapes().map(|shape| shape.oid);
        let skipped: Vec<_> =
            oids.filter(|oid| stored.is_some_and(|stored| self.history.is_interrupted(*oid, stored.resume))).collect();
        if stored.is_none() || interruption.is_some() {
            self.newly_published.clear();
            self.history.rewind();
        }

        // A new connector is rejected before it holds WAL. One that has run goes on with its other tables.
        if stored.is_none() && slot == Slot::Missing {
            if let Some((_, problem)) = problems.pop_first() {
                return Err(problem);
            }
            survey::check_tables(self).await?;
        }

        let has_same_tables = interruption.is_some_and(|interruption| !interruption.is_other_system);
        let confirmed = self.ensure_slot(slot, has_same_tables, &mut replication).await?;
        if has_same_tables && matches!(slot, Slot::Confirmed(_)) {
            self.skip_unknown_columns(&skipped).await?;
        }
        offset.resume = offset.resume.max(confirmed);

        let first = Landmark { lsn: offset.resume, commit_us: None, server_start_us };
        offset.landmark = Some(Landmark { server_start_us, ..offset.landmark.unwrap_or(first) });

        let names = &self.publications.names;
        let replication = Replication::start(replication, &self.settings, names, offset.resume, confirmed).await?;
        let stream = Stream::new(replication, &offset);
        Ok((offset, stream, problems))
    }

    /// Returns the slot's position. The migrations that were lost with an earlier slot are added to the history, or the
    /// first changes could be taken for those of other columns.
    async fn ensure_slot(&mut self, slot: Slot, has_same_tables: bool, replication: &mut Connection) -> Result<Lsn> {
        let Self { context, settings, history, .. } = self;
        let tables: Vec<_> = history.shapes().map(|shape| shape.oid).filter(|_| has_same_tables).collect();
        let message = "The new slot waits for all open transactions to end. Look for an old one in pg_stat_activity.";
        let created = slot.ensure(&tables, replication, settings);
        let (position, shapes) = warn_while_stalled(&context.warnings, &settings.slot, message, created).await?;

        for shape in shapes.into_iter().filter(|shape| settings.common.captures(&shape.schema, &shape.name)) {
            history.observe(shape, position, None, &settings.common.columns);
        }
        Ok(position)
    }

    /// A slot that exists already cannot tell which columns the tables had where the stream goes on. Positions still
    /// identify them, unless one was dropped. Such a table continues at the present, and so do those that an earlier
    /// interruption has `skipped` beyond the offset.
    async fn skip_unknown_columns(&mut self, skipped: &[u32]) -> Result<()> {
        let Self { connection, settings, history, incremental, .. } = self;
        let start = catalog::end_of_wal(connection).await?;
        let shapes = Shape::read(connection, settings, history.shapes().map(|shape| shape.oid)).await?;
        let end = catalog::end_of_wal(connection).await?;

        for shape in shapes.into_iter().filter(|shape| settings.common.captures(&shape.schema, &shape.name)) {
            let is_unknown = skipped.contains(&shape.oid)
                || history.entry(shape.oid).is_some_and(|entry| entry.shape.loses_columns(&shape));
            if is_unknown && !shape.primary_key.is_empty() && incremental.restores(&shape.qualified_name()) {
                history.interrupt(shape.oid, end);
                history.observe(shape, start, None, &settings.common.columns);
            }
        }
        Ok(())
    }

    /// Checks that a server that has restarted still has the history of the offset.
    async fn find_restore(
        &mut self,
        offset: &Offset,
        slot: Slot,
        server_start_us: i64,
    ) -> Result<Option<Interruption>> {
        let Self { context, settings, connection, publications, .. } = self;
        let unchecked = offset.landmark.filter(|landmark| landmark.server_start_us != server_start_us);
        let (Some(landmark), Slot::Confirmed(confirmed)) = (unchecked, slot) else { return Ok(None) };
        let is_lost = landmark.is_lost(confirmed, offset.resume, &publications.names, settings, context).await?;

        // The server may take a moment to release the slot again.
        Slot::acquire(connection, settings, context).await?;
        let cause = "the server was set back, and has other changes before the offset".to_owned();
        Ok(is_lost.then_some(Interruption { cause, resume: Lsn(0), is_other_system: false }))
    }

    /// The stored offset, with a new snapshot if `snapshot.mode` or an interruption calls for one.
    fn starting_offset(&mut self, stored: Option<&Offset>, interruption: Option<&Interruption>) -> Result<Offset> {
        let mode = self.settings.snapshot_mode;
        let Some(mut offset) = stored.cloned() else {
            let snapshot = (mode != SnapshotMode::NoData).then(Progress::default);
            return Ok(Offset { snapshot, ..Offset::default() });
        };

        if let Some(interruption) = interruption {
            return self.recover(interruption);
        }

        if mode == SnapshotMode::Always && offset.snapshot.as_ref().is_none_or(Progress::is_read) {
            offset.snapshot = Some(Progress::repeating());
        }
        Ok(offset)
    }

    /// Has all tables read again, and returns the offset after the interruption.
    fn recover(&mut self, interruption: &Interruption) -> Result<Offset> {
        let Interruption { cause, resume, is_other_system } = interruption;
        let mut offset = Offset { resume: *resume, ..Offset::default() };

        let mode = self.settings.snapshot_mode;
        if mode.repeats() {
            offset.snapshot = Some(Progress::repeating());
        } else if mode == SnapshotMode::NoData || *is_other_system {
            let remedy = "To read all tables from this server and repair their copies, set snapshot.mode=when_needed.";
            return Err(
                Error::config(format_args!("{cause}, so the stream cannot continue at the offset")).with_remedy(remedy)
            );
        }

        let message = format!(
            "The stream was interrupted, since {cause}. A repair restores the rows, but not the single changes, and \
             consumers that ignore its notice keep extra rows. Check those, and acknowledge this warning."
        );
        self.context.warnings.raise_lasting(WarningKind::LostInput, &self.settings.slot, message);

        // A snapshot has no records for deleted rows. The offsets of Debezium and of version 0.1.0 name no tables.
        let tables = self.history.names();
        if !mode.repeats() || tables.is_empty() {
            self.incremental.note_lost_changes(cause);
        } else {
            for table in &tables {
                self.incremental.note_extra_rows(table, cause);
            }
        }
        Ok(offset)
    }
}
