//! Finds DDL that was not logged, by comparing the known definitions with the server's.
//!
//! A table map reveals another type or size, but by default no other name or label. A difference counts only once the
//! stream has reached the moment of the comparison without meeting DDL. The comparison also gives foreign keys the names
//! that the server has generated.

use std::time::Duration;

use highwater_connect_api::Result;
use tokio::time::Instant;

use crate::connection::{DENIED, MISSING};
use crate::definitions;
use crate::labels;
use crate::offset::Position;
use crate::schema::{Change, Column, ForeignKey, TableDefinition, TableName, is_same_name};
use crate::shared::Shared;

/// The time between the starts of two passes over all tables.
const INTERVAL: Duration = Duration::from_secs(60);
/// Bounds the delay of one batch.
const CHECKS_MAX: usize = 8;

/// The state of the current pass.
#[derive(Default)]
pub struct Drift {
    started: Option<Instant>,
    unchecked: Vec<TableName>,
    suspect: Option<Suspect>,
}

/// A table that the server describes differently.
struct Suspect {
    name: TableName,
    shown: TableDefinition,
    binlog_end: Position,
    history_version: u64,
}

impl Drift {
    /// Checks some tables, while the stream is between transactions. Returns the definition that it has corrected.
    pub async fn maybe_check(&mut self, shared: &mut Shared, position: &Position) -> Result<Option<Change>> {
        if self.suspect.is_none() {
            self.suspect = self.find_suspect(shared).await?;
        }
        let Some(suspect) = self.suspect.take_if(|suspect| position.has_reached(&suspect.binlog_end)) else {
            return Ok(None);
        };
        if suspect.history_version != shared.history.version {
            self.unchecked.push(suspect.name);
            return Ok(None);
        }

        let Suspect { name, shown, .. } = suspect;
        let Some(known) = shared.history.catalog().table(&name) else { return Ok(None) };
        if !differs(known, &shown) && !has_further_cascade(known, &shown) {
            let corrected = TableDefinition { foreign_keys: shown.foreign_keys, ..known.clone() };
            shared.history.set_table(&name, corrected);
            return Ok(None);
        }

        shared.history.define(&name, shown);
        labels::verify(shared).await?;
        if shared.settings.captures(&name) {
            shared.repair(&name, "was altered by DDL that the binlog lacks, so records may be wrong");
        }
        Ok(Some(Change::Defined(name)))
    }

    async fn find_suspect(&mut self, shared: &mut Shared) -> Result<Option<Suspect>> {
        if self.unchecked.is_empty() && self.started.is_none_or(|started| started.elapsed() >= INTERVAL) {
            let known = shared.history.catalog().tables();
            let relevant =
                known.filter(|(name, table)| shared.settings.captures(name) || !table.reacting_keys().is_empty());
            self.unchecked = relevant.map(|(name, _)| name.clone()).collect();
            self.started = Some(Instant::now());
        }

        for _ in 0..CHECKS_MAX {
            let Some(name) = self.unchecked.pop() else { break };
            let Some(shown) = show(&name, shared).await? else { continue };
            let Some(known) = shared.history.catalog().table(&name) else { continue };
            if differs(known, &shown) || known.reacting_keys() != shown.reacting_keys() {
                let binlog_end = shared.binlog_end().await?;
                return Ok(Some(Suspect { name, shown, binlog_end, history_version: shared.history.version }));
            }
        }
        Ok(None)
    }
}

async fn show(name: &TableName, shared: &mut Shared) -> Result<Option<TableDefinition>> {
    let connection = &mut shared.connection;
    let ddl = match definitions::show_text(connection, name).await {
        Err(_) if connection.has_failed_with(MISSING) || connection.has_failed_with(DENIED) => return Ok(None),
        ddl => ddl?,
    };
    Ok(definitions::parse(&ddl, &shared.server, name).ok().map(|shown| shown.definition))
}

fn differs(known: &TableDefinition, shown: &TableDefinition) -> bool {
    known.columns.len() != shown.columns.len()
        || known.columns.iter().zip(&shown.columns).any(|(known, shown)| !is_read_alike(known, shown))
}

fn has_further_cascade(known: &TableDefinition, shown: &TableDefinition) -> bool {
    let is_known = |key: &ForeignKey| known.reacting_keys().iter().any(|other| other.reacts_like(key));
    known.foreign_keys.is_some() && !shown.reacting_keys().iter().all(is_known)
}

fn is_read_alike(known: &Column, shown: &Column) -> bool {
    is_same_name(&known.name, &shown.name)
        && (shown.has_unverified_labels || known.ty.labels == shown.ty.labels)
        && (!known.ty.base.is_number() || known.ty.is_unsigned == shown.ty.is_unsigned)
        && (!known.ty.base.is_text() || known.ty.charset == shown.ty.charset)
}
