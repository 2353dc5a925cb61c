//! Finds the rows that are not committed yet, where MySQL hides its transactions from the user.
//!
//! A second session reads the places of a poll's rows with `READ UNCOMMITTED`, which needs no privilege and takes no lock.
//! The poll ends before the first place that only this session has. A row that is not written yet stays unnoticed.

use highwater_connect_api::{Context, Result};

use super::cursor::{Order, Place};
use crate::database::{Connection, Purpose, Rows};

/// The places of one poll as the second session sees them, in order.
pub struct WrittenPlaces<'a> {
    rows: Rows<'a>,
    order: &'a Order,
    next: Option<Place>,
}

/// Opens the second session.
pub async fn connect(context: &Context) -> Result<Connection> {
    let mut connection = Connection::open(context, Purpose::Read).await?;
    connection.query("SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED").await?;
    Ok(connection)
}

/// The first timestamp that has an uncommitted row, by a query that selects only places. It compares no digests, which
/// can differ between two executions.
pub async fn first_timestamp(
    connection: &mut Connection,
    dirty_connection: &mut Connection,
    query: &str,
    order: &Order,
) -> Result<Option<i64>> {
    let mut committed = connection.stream(query).await?;
    let mut written = WrittenPlaces::read(dirty_connection, query, order).await?;

    while let Some(row) = committed.next().await? {
        let timestamp = order.place(&row, 0)?.timestamp;
        if written.next_timestamp() == timestamp {
            written.advance().await?;
        } else if written.next_timestamp() < timestamp {
            break;
        }
    }
    Ok(written.next_timestamp())
}

impl<'a> WrittenPlaces<'a> {
    /// Starts a query that selects only places. It should follow the poll's own, or deleted rows seem uncommitted.
    pub async fn read(connection: &'a mut Connection, query: &str, order: &'a Order) -> Result<Self> {
        let mut places = Self { rows: connection.stream(query).await?, order, next: None };
        places.advance().await?;
        Ok(places)
    }

    /// Passes the place of the next committed row. Returns false if an uncommitted row precedes it.
    pub async fn pass(&mut self, committed: &Place) -> Result<bool> {
        if self.next.as_ref() == Some(committed) {
            self.advance().await?;
            return Ok(true);
        }
        Ok(self.next.as_ref().is_none_or(|written| written > committed))
    }

    /// Whether every written row is passed.
    pub fn is_done(&self) -> bool {
        self.next.is_none()
    }

    fn next_timestamp(&self) -> Option<i64> {
        self.next.as_ref()?.timestamp
    }

    async fn advance(&mut self) -> Result<()> {
        self.next = self.rows.next().await?.map(|row| self.order.place(&row, 0)).transpose()?;
        Ok(())
    }
}
