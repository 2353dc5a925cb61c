//! Stops before reading resumes at the digest of a row that has another value at each execution of its query.
//!
//! The rows of that timestamp would come in another order, so that some are skipped and others repeated.

use std::time::Duration;

use highwater_connect_api::{Error, Result};

use super::cursor::{Order, Place};
use crate::database::Connection;

/// Longer than the resolution of `NOW()`.
const PAUSE: Duration = Duration::from_millis(1100);
/// An update can change the digests once.
const CHANGES_MAX: usize = 2;

/// Fails if the rows at a place keep changing. Its own row may also be missing because it was updated or deleted.
pub async fn check(connection: &mut Connection, order: &Order, relation: &str, place: &Place) -> Result<()> {
    let Some(query) = order.query_digests(relation, place) else { return Ok(()) };

    let mut earlier = None;
    for _ in 0..=CHANGES_MAX {
        let rows = connection.query(&query).await?;
        let lowest = rows.first().and_then(|row| row.text(0)).map(str::to_owned);
        let has_place = rows.first().and_then(|row| row.text(1)) == Some("1");
        if has_place || lowest == earlier {
            return Ok(());
        }
        earlier = lowest;
        tokio::time::sleep(PAUSE).await;
    }

    Err(Error::config("a column changes at each execution, so reading cannot resume among the rows of one timestamp")
        .with_remedy("Set mode=timestamp+incrementing with a unique column, or remove the changing one."))
}
