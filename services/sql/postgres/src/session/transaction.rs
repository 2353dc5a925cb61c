//! Transactions and savepoints. Nothing is written, so they cover only parameters, portals and the offsets of reads.

use std::sync::Arc;

use super::settings::{Settings, TRANSACTION_ISOLATION};
use super::{Client, Session};
use crate::{ReadView, Result, SqlState};

const SAVEPOINTS_MAX: usize = 1000;

/// Whether a session is in a transaction block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It is not.
    Idle,
    /// After `BEGIN`.
    Open,
    /// A statement of the block has failed, and it must be rolled back.
    Failed,
}

/// A transaction block, or the implicit transaction up to the next [`Session::sync`].
pub(super) struct Transaction {
    pub status: Status,
    /// Is used only with `REPEATABLE READ`.
    pub view: Arc<ReadView>,
    start: Snapshot,
    savepoints: Vec<(String, Snapshot)>,
}

/// What a rollback restores.
#[derive(Clone)]
struct Snapshot {
    settings: Settings,
    portal_count: u64,
}

impl Transaction {
    pub fn new(settings: &Settings, portal_count: u64) -> Self {
        let start = Snapshot { settings: settings.clone(), portal_count };
        Self { status: Status::Idle, view: Arc::default(), start, savepoints: Vec::new() }
    }

    pub fn check_not_failed(&self) -> Result<()> {
        if self.status == Status::Failed {
            let message = "current transaction is aborted, commands ignored until end of transaction block";
            return Err(SqlState::IN_FAILED_SQL_TRANSACTION.error(message));
        }
        Ok(())
    }

    pub fn check_block(&self, what: &str) -> Result<()> {
        if self.status == Status::Idle {
            let message = format_args!("{what} can only be used in transaction blocks");
            return Err(SqlState::NO_ACTIVE_SQL_TRANSACTION.error(message));
        }
        Ok(())
    }

    fn position_of(&self, savepoint: &str) -> Result<usize> {
        self.check_block("a savepoint")?;
        self.savepoints.iter().rposition(|(name, _)| name == savepoint).ok_or_else(|| {
            SqlState::INVALID_SAVEPOINT_SPECIFICATION.error(format_args!("savepoint \"{savepoint}\" does not exist"))
        })
    }
}

impl Session {
    /// Aborts the transaction, back to its last savepoint.
    pub fn fail(&mut self) {
        let Transaction { status, start, savepoints, .. } = &mut self.transaction;
        if *status == Status::Open {
            *status = Status::Failed;
        }
        let latest = savepoints.last().map_or(&*start, |(_, snapshot)| snapshot).clone();
        self.restore(latest);
    }

    pub(super) fn begin(&mut self, client: &mut dyn Client) {
        if self.transaction.status != Status::Idle {
            client.warn("there is already a transaction in progress");
        }
        self.transaction.status = Status::Open;
    }

    pub(super) fn end(&mut self, commits: bool, is_chained: bool, client: &mut dyn Client) -> Result<&'static str> {
        if is_chained {
            self.transaction.check_block("AND CHAIN")?;
        }
        if self.transaction.status == Status::Idle {
            client.warn("there is no transaction in progress");
        }

        let isolation = self.settings.value(TRANSACTION_ISOLATION)?.to_owned();
        let commits = commits && self.transaction.status != Status::Failed;
        if !commits {
            self.restore(self.transaction.start.clone());
        }
        self.end_transaction();
        if is_chained {
            self.begin(client);
            self.settings.set(TRANSACTION_ISOLATION, Some(&isolation), true)?;
        }
        Ok(if commits { "COMMIT" } else { "ROLLBACK" })
    }

    pub(super) fn end_transaction(&mut self) {
        self.settings.drop_local();
        self.portals.retain(|_, portal| portal.is_held);
        self.transaction = Transaction::new(&self.settings, self.portal_count);
    }

    pub(super) fn savepoint(&mut self, name: String) -> Result<()> {
        self.transaction.check_block("a savepoint")?;
        if self.transaction.savepoints.len() == SAVEPOINTS_MAX {
            let message = format_args!("a transaction has at most {SAVEPOINTS_MAX} savepoints");
            return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(message));
        }

        let snapshot = Snapshot { settings: self.settings.clone(), portal_count: self.portal_count };
        self.transaction.savepoints.push((name, snapshot));
        Ok(())
    }

    pub(super) fn release(&mut self, name: &str) -> Result<()> {
        let position = self.transaction.position_of(name)?;
        self.transaction.savepoints.truncate(position);
        Ok(())
    }

    pub(super) fn roll_back_to(&mut self, name: &str) -> Result<()> {
        let position = self.transaction.position_of(name)?;
        self.transaction.savepoints.truncate(position + 1);
        self.transaction.status = Status::Open;
        self.restore(self.transaction.savepoints[position].1.clone());
        Ok(())
    }

    fn restore(&mut self, snapshot: Snapshot) {
        self.settings = snapshot.settings;
        self.portals.retain(|_, portal| portal.number <= snapshot.portal_count);
    }
}
