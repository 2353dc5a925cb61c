//! The health of tiered storage and of restore points.

use std::fmt;

use highwater_wire::describe_log_dirs::RemoteStatus;
use serde::Serialize;

use super::observe::Observation;
use crate::size::format_size;

/// The totals of the brokers that have responded.
#[derive(Debug, Serialize)]
pub struct TieredRow {
    remote_bytes: u64,
    upload_lag_bytes: u64,
    upload_lag_ms: u64,
    restore_point_age_ms: Option<u64>,
}

impl TieredRow {
    /// `None` if no broker has a store.
    pub fn of(cluster: &Observation) -> Option<Self> {
        let total = statuses(cluster).map(|(_, status)| status.clone()).reduce(RemoteStatus::merged)?;
        Some(Self {
            remote_bytes: total.remote_bytes.unsigned_abs(),
            upload_lag_bytes: total.upload_lag_bytes.unsigned_abs(),
            upload_lag_ms: total.upload_lag_ms.unsigned_abs(),
            restore_point_age_ms: u64::try_from(total.restore_point_age_ms).ok(),
        })
    }
}

impl fmt::Display for TieredRow {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stored = format_size(self.remote_bytes);
        let waiting = format_size(self.upload_lag_bytes);
        write!(formatter, "{stored} uploaded, {waiting} waiting for up to {} s, ", self.upload_lag_ms / 1000)?;
        match self.restore_point_age_ms {
            Some(age_ms) => write!(formatter, "last restore point {} s ago", age_ms / 1000),
            None => formatter.write_str("no restore point"),
        }
    }
}

/// What the brokers report as failing or delayed.
pub fn problems(cluster: &Observation) -> impl Iterator<Item = String> {
    statuses(cluster)
        .flat_map(|(id, status)| status.problems.iter().map(move |problem| format!("broker {id}: {problem}")))
}

fn statuses(cluster: &Observation) -> impl Iterator<Item = (i32, &RemoteStatus)> {
    cluster.storage.iter().filter_map(|(id, storage)| Some((*id, storage.as_ref().ok()?.remote.as_ref()?)))
}
