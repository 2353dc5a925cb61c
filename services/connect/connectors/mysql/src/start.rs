//! Decides where a task starts, from its stored offset and `snapshot.mode`.

use highwater_connect_api::{Error, Object, Record, Result, WarningKind};

use crate::binlog::{OpenError, check_continuity};
use crate::connection::malformed;
use crate::definitions;
use crate::envelope::Provenance;
use crate::labels;
use crate::offset::{Checkpoint, FIRST_EVENT_POS, Offset, Position};
use crate::schema::Change;
use crate::server::{mariadb_gtids, unlogged};
use crate::settings::SnapshotMode;
use crate::shared::Shared;
use crate::snapshot::Progress;
use crate::stream::Stream;

pub struct Start {
    pub offset: Offset,
    /// `None` if there is only a snapshot.
    pub stream: Option<Stream>,
    /// The schema changes that describe the tables at a first start.
    pub records: Vec<Record>,
}

/// How a start at the binlog's end gets the existing rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rows {
    First,
    /// By another initial snapshot.
    Repeated,
    Repaired,
}

impl Start {
    pub async fn decide(shared: &mut Shared, stored: Option<&Object>) -> Result<Self> {
        check(shared).await?;
        let Some(stored) = stored else { return Self::afresh(shared, Rows::First).await };
        let lost = match Self::resume(shared, stored).await {
            Err(OpenError::Lost(lost)) => lost,
            outcome => return Ok(outcome?),
        };

        if matches!(shared.settings.snapshot_mode, SnapshotMode::WhenNeeded | SnapshotMode::Always) {
            let start = Self::afresh(shared, Rows::Repeated).await?;
            // The snapshot does not remove the rows that were deleted meanwhile.
            for name in shared.history.unread() {
                shared.incremental.note_extra_rows(&name.to_string(), &lost.cause);
            }
            return Ok(start);
        }

        // Another server may be a replica that only lags.
        let offset = Offset::parse(stored)?;
        let is_same_server = offset.resume.binlog_server.as_deref() == Some(shared.server.identity());
        if !is_same_server || offset.snapshot.is_some() || shared.context.config.is_set("snapshot.mode") {
            return Err(lost);
        }
        shared.incremental.note_lost_changes(&lost.cause);
        shared.incremental.warn_other_readers(".*", &lost.cause);
        Self::afresh(shared, Rows::Repaired).await
    }

    async fn afresh(shared: &mut Shared, rows: Rows) -> Result<Self> {
        let mut offset = Offset { resume: first_checkpoint(shared).await?, ..Offset::default() };
        shared.history.clear();
        let statements = definitions::adopt(shared, &offset.resume).await?;

        let mut records = Vec::new();
        if let Some(table_changes) = shared.table_changes.as_ref().filter(|_| !shared.context.is_trial) {
            let at = Provenance::of_snapshot(&offset.resume.position, "true");
            for (name, ddl) in statements {
                records.extend(table_changes.record(&Change::Defined(name), &ddl, true, &at, shared));
            }
        }

        if rows != Rows::Repaired && wants_rows(shared) {
            offset.snapshot = Some(begin_snapshot(shared, rows == Rows::Repeated).await?);
        }
        let stream = if shared.streams() { Some(Stream::open(shared, &offset).await?) } else { None };
        Ok(Self { offset, stream, records })
    }

    async fn resume(shared: &mut Shared, stored: &Object) -> std::result::Result<Self, OpenError> {
        let mode = shared.settings.snapshot_mode;
        let mut offset = Offset::parse(stored)?;
        if shared.streams() {
            check_continuity(shared, &offset.resume).await?;
        }
        if offset.resume.binlog_server.is_none() && shared.streams() {
            take_over(shared, stored, &mut offset.resume).await?;
        }

        for name in shared.history.apply_filters(|name| shared.settings.captures(name)) {
            shared.note_late_table(&name);
        }
        let tables = shared.list_tables().await?;
        let catalog = shared.history.catalog();
        let lacks_tables = tables.iter().any(|name| shared.settings.decodes(name) && catalog.table(name).is_none());
        if mode == SnapshotMode::Recovery || lacks_tables || catalog.databases().next().is_none() {
            definitions::adopt(shared, &offset.resume).await?;
        } else {
            labels::verify(shared).await?;
        }

        let is_due = std::mem::take(&mut offset.has_foreign_snapshot) || mode == SnapshotMode::Always;
        if is_due && offset.snapshot.is_none() && wants_rows(shared) {
            offset.snapshot = Some(begin_snapshot(shared, true).await?);
        }
        let stream = if shared.streams() { Some(Stream::open(shared, &offset).await?) } else { None };
        Ok(Self { offset, stream, records: Vec::new() })
    }
}

async fn check(shared: &mut Shared) -> Result<()> {
    let mut tables = shared.list_tables().await?;
    tables.retain(|name| shared.settings.captures(name));
    if tables.is_empty() {
        let message = "No table matches the filters. Check the include lists, and the user's SELECT privilege.";
        shared.context.warnings.raise(WarningKind::UncapturedTable, "tables", message);
    }
    if !shared.streams() {
        return Ok(());
    }

    let Shared { server, connection, context, settings, .. } = shared;
    server.check(connection).await?;
    if server.dialect.is_mariadb && context.config.boolean("include.query") {
        return Err(Error::config("include.query is not supported with MariaDB").with_remedy("Remove the key."));
    }

    match tables.iter().find(|name| server.filter.omits(&name.database) && !settings.may_differ(&name.to_string())) {
        Some(name) => Err(unlogged(name, "the binlog lacks its database")),
        None => Ok(()),
    }
}

fn wants_rows(shared: &Shared) -> bool {
    let mode = shared.settings.snapshot_mode;
    shared.context.is_trial || !matches!(mode, SnapshotMode::NoData | SnapshotMode::Never | SnapshotMode::Recovery)
}

async fn begin_snapshot(shared: &mut Shared, is_repeat: bool) -> Result<Progress> {
    for name in shared.list_tables().await? {
        if shared.settings.snapshots(&name) {
            shared.history.mark_unread(&name);
        }
    }
    Ok(Progress::new(is_repeat || !shared.streams()))
}

async fn first_checkpoint(shared: &mut Shared) -> Result<Checkpoint> {
    let Shared { server, connection, settings, context, .. } = shared;
    if context.is_trial || server.variable("log_bin") != "ON" {
        return Ok(Checkpoint::default());
    }
    if settings.snapshot_mode == SnapshotMode::Recovery {
        return Err(
            Error::config("snapshot.mode=recovery needs a stored offset").with_remedy("Use initial or no_data.")
        );
    }

    let end = server.checkpoint(connection).await?;
    if settings.snapshot_mode != SnapshotMode::Never {
        return Ok(end);
    }

    let files = connection.query("SHOW BINARY LOGS").await?;
    let file = files.first().ok_or_else(|| malformed("the binlog has no file"))?.text(0);
    let position = Position { file, pos: FIRST_EVENT_POS };
    let gtids = match end.gtids {
        Some(_) => server.purged_gtids(connection, &position).await?,
        None => None,
    };
    Ok(Checkpoint { position, gtids, ..end })
}

/// Completes an offset that Debezium or a user has written.
async fn take_over(shared: &mut Shared, stored: &Object, resume: &mut Checkpoint) -> Result<()> {
    // The position is the more reliable part, if it belongs to this server.
    let is_local = stored.get("server_id").and_then(serde_json::Value::as_u64) == shared.server.identity().parse().ok();
    if shared.server.dialect.is_mariadb
        && (is_local || resume.usable_gtids().is_none())
        && let Some(gtids) = mariadb_gtids(&mut shared.connection, &resume.position).await?
    {
        resume.gtids = Some(gtids);
    }
    Ok(())
}
