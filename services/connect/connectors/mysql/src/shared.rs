//! The state that the snapshots and the stream all use.

use highwater_connect_api::{Context, Result, SourceOffsets};
use highwater_connect_capture::incremental::Incremental;
use highwater_connect_capture::{ExcludedNames, Namesakes, StreamedRows};

use crate::binlog::Statement;
use crate::connection::Connection;
use crate::envelope::Sources;
use crate::history::History;
use crate::offset::{Checkpoint, Position};
use crate::schema::{Session, TableName};
use crate::server::Server;
use crate::settings::{Settings, SnapshotMode};
use crate::snapshot::Overlay;
use crate::table_changes::TableChanges;
use crate::xa::XaCommits;

/// MariaDB's flag for `explicit_defaults_for_timestamp` in a query event.
const EXPLICIT_DEFAULTS_FLAG: u64 = 1 << 24;
pub const LOCKING_KEY: &str = "snapshot.locking.mode";

pub struct Shared {
    pub context: Context,
    pub settings: Settings,
    pub server: Server,
    /// For short queries.
    pub connection: Connection,
    pub sources: Sources,
    /// `None` without `include.schema.changes`.
    pub table_changes: Option<TableChanges>,
    pub history: History,
    pub incremental: Incremental<Position>,
    /// By the qualified names of the tables.
    pub streamed: StreamedRows,
    pub namesakes: Namesakes,
    pub excluded_names: ExcludedNames,
    /// Present while the stream is on its way to a view that was taken without a lock.
    pub overlay: Option<Overlay>,
    /// Empty on MySQL.
    pub xa_commits: XaCommits,
}

impl Shared {
    pub async fn open(connector: &'static str, context: Context, offsets: &SourceOffsets) -> Result<Self> {
        let settings = Settings::new(&context.config, &context.access)?;
        let common = &settings.common;
        let mut history = History::new(&common.prefix);
        for (partition, offset) in offsets {
            history.load(partition, offset)?;
        }

        let mut connection = Connection::open(&settings, &context.access).await?;
        let sources = Sources::new(common, connector);
        Ok(Self {
            server: Server::read(&mut connection).await?,
            incremental: Incremental::start(&context, common, offsets).await?,
            table_changes: common.config.boolean("include.schema.changes").then(|| TableChanges::new(common, &sources)),
            streamed: StreamedRows::load(common, offsets),
            namesakes: Namesakes::load(common, offsets, context.warnings.clone()),
            excluded_names: ExcludedNames::default(),
            sources,
            context,
            settings,
            connection,
            history,
            overlay: None,
            xa_commits: XaCommits::default(),
        })
    }

    pub async fn connect(&self) -> Result<Connection> {
        Connection::open(&self.settings, &self.context.access).await
    }

    /// False if there is only a snapshot.
    pub fn streams(&self) -> bool {
        !self.context.is_trial && self.settings.snapshot_mode != SnapshotMode::InitialOnly
    }

    /// Whether the snapshot may lock a table as a last resort. With GTIDs, the user has to ask for that.
    pub fn may_lock(&self, frontier: &Checkpoint) -> bool {
        let config = &self.context.config;
        config.string(LOCKING_KEY) != "none" && (config.is_set(LOCKING_KEY) || frontier.usable_gtids().is_none())
    }

    pub async fn binlog_end(&mut self) -> Result<Position> {
        self.server.end(&mut self.connection).await
    }

    pub async fn list_tables(&mut self) -> Result<Vec<TableName>> {
        self.server.tables(&mut self.connection).await
    }
}

/// The settings under which a statement has run.
pub fn session<'a>(server: &'a Server, statement: &'a Statement) -> Session<'a> {
    let has_flag = server.dialect.is_mariadb && server.dialect.version >= 10_10_00;
    let flag = has_flag.then_some(statement.flags & EXPLICIT_DEFAULTS_FLAG != 0);
    let global = server.variable("explicit_defaults_for_timestamp") == "ON";
    Session {
        server: server.dialect,
        database: &statement.database,
        sql_mode: statement.sql_mode,
        client_charset: server.charset(statement.client_collation),
        server_charset: server.charset(statement.server_collation),
        explicit_defaults_for_timestamp: statement.has_explicit_defaults.or(flag).unwrap_or(global),
    }
}
