//! Captured rows whose unique value another row of the copy has, while their topic has a
//! [repair](highwater_connect_api::repair).
//!
//! A repair deletes stale rows once its own are written, so a stale row could block it for good.
//!
//! * A row from before the repair is dropped, since the repair writes or deletes it anyway.
//! * A later row asks the task that has partition 0 to delete the stale rows first, and waits for that.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater_connect_api::repair::Notice;
use highwater_connect_api::{Origin, Result};

use super::offsets::OffsetTable;
use super::settings::Settings;
use crate::database::Connection;

/// How long a row waits for another partition or a new repair to free its value.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// How long a row waits before it asks for a deletion, which costs another read of the repair.
const WAIT_BEFORE_REQUEST: Duration = Duration::from_secs(1);

/// The last repair of each topic.
#[derive(Default)]
pub struct Conflicts(BTreeMap<String, LastRepair>);

struct LastRepair {
    notice: Notice,
    /// When a row has last found it unapplied.
    awaited_at: Option<Instant>,
}

impl Conflicts {
    pub fn note_repair(&mut self, topic: &str, notice: Notice) {
        self.0.insert(topic.to_owned(), LastRepair { notice, awaited_at: None });
    }

    /// Whether a repair leaves the record's row in the same state with or without the record.
    pub fn is_superseded(&self, origin: &Origin, settings: &Settings) -> bool {
        let Some(repair) = self.0.get(&origin.partition.topic) else { return false };
        let is_certain = settings.deletes && repair.notice.provenance.doubt.is_none();
        repair.follows(origin) && (is_certain || settings.repair_deletes == Some(true))
    }

    /// Whether a row that has been blocked for `age` is an error of its record. Needs no open transaction.
    pub async fn is_overdue(
        &mut self,
        connection: &mut Connection,
        offsets: &OffsetTable,
        origin: &Origin,
        age: Duration,
    ) -> Result<bool> {
        if age < WAIT_BEFORE_REQUEST {
            return Ok(false);
        }

        // No repair is applied before all earlier records, so one of those must not wait for it.
        let topic = &origin.partition.topic;
        let Some(repair) = self.0.get_mut(topic).filter(|repair| !repair.follows(origin)) else {
            return Ok(age >= WAIT_MAX);
        };

        // The next attempts come sooner than a deletion could.
        if repair.awaited_at.is_none_or(|at| at.elapsed() >= WAIT_BEFORE_REQUEST)
            && offsets.read_topic(connection, topic, false).await?.repair != Some(repair.notice.id)
        {
            offsets.report_conflict(connection, topic, repair.notice.id).await?;
            repair.awaited_at = Some(Instant::now());
        }
        Ok(age >= WAIT_MAX && repair.awaited_at.is_none_or(|at| at.elapsed() >= WAIT_MAX))
    }
}

impl LastRepair {
    /// Whether it begins after a record.
    fn follows(&self, Origin { partition, offset }: &Origin) -> bool {
        *offset < self.notice.begin_of(partition)
    }
}
