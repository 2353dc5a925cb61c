//! Keeps together the rows of one timestamp that only a digest of all their columns orders.
//!
//! A query can give such a row another digest at each execution, as with `NOW()` or a join. So a poll ends only after a
//! whole timestamp. An offset lies within one only if that fills a batch, and then has a checksum of the rows before it.

use highwater_connect_api::{Error, Object, Result};
use serde_json::Value;

use super::cursor::Place;
use super::recent::Past;
use crate::database::Connection;

const OFFSET_FIELD: &str = "rows_checksum";

/// The sum of the digests of a timestamp's rows that the position covers.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Checksum(u64);

impl Checksum {
    pub fn parse(offset: &Object) -> Option<Self> {
        offset.get(OFFSET_FIELD)?.as_str()?.parse().ok().map(Self)
    }

    pub fn store(self, offset: &mut Object) {
        offset.insert(OFFSET_FIELD.to_owned(), self.0.to_string().into());
    }

    /// Adds so many rows with one place.
    pub fn add(&mut self, place: &Place, rows: u64) {
        self.0 = self.0.wrapping_add(place.digest_prefix().wrapping_mul(rows));
    }

    /// Computes it for a position within a timestamp.
    ///
    /// # Errors
    /// It is not the `stored` one, so unread rows may have moved before the position.
    pub async fn verify(stored: Option<Self>, past: Past<'_>, connection: &mut Connection) -> Result<Self> {
        let start = past.position.before_timestamp();
        let mut rows = past.read(&start, &[], connection).await?;
        let mut checksum = Self::default();
        while let Some(row) = rows.next().await? {
            checksum.add(&row.place, 1);
        }

        if stored.is_some_and(|stored| stored != checksum) {
            let offset = Value::from(start.to_offset());
            return Err(Error::config("the rows of one timestamp were read in part, have changed, and have no key")
                .with_remedy(format_args!(
                    "Stop the connector and set its offset to {offset}, which repeats those that were read. With \
                     mode=timestamp+incrementing, it can always resume."
                )));
        }
        Ok(checksum)
    }
}
