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
    generation: Option<String>,
    /// The generation that is production, once the cluster has read the leases.
    production: Option<String>,
}

impl TieredRow {
    /// `None` if no broker has a store.
    pub fn of(cluster: &Observation) -> Option<Self> {
        let total = statuses(cluster).map(|(_, status)| status.clone()).reduce(RemoteStatus::merged)?;
        let hex = |generation: i64| (generation != 0).then(|| format!("{generation:016x}"));
        Some(Self {
            remote_bytes: total.remote_bytes.unsigned_abs(),
            upload_lag_bytes: total.upload_lag_bytes.unsigned_abs(),
            upload_lag_ms: total.upload_lag_ms.unsigned_abs(),
            restore_point_age_ms: u64::try_from(total.restore_point_age_ms).ok(),
            generation: hex(total.generation),
            production: hex(total.production),
        })
    }

    /// The cluster's generation with its role, once it has one.
    pub fn generation(&self) -> Option<String> {
        let own = self.generation.as_ref()?;
        Some(match &self.production {
            None => own.clone(),
            Some(production) if production == own => format!("{own}, production"),
            Some(production) => format!("{own}, a drill beside {production}"),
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

/// What the bucket does not protect, and who else uses it.
pub fn warnings(cluster: &Observation) -> impl Iterator<Item = String> {
    statuses(cluster).flat_map(|(_, status)| status.warnings.clone())
}

fn statuses(cluster: &Observation) -> impl Iterator<Item = (i32, &RemoteStatus)> {
    cluster.storage.iter().filter_map(|(id, storage)| Some((*id, storage.as_ref().ok()?.remote.as_ref()?)))
}
