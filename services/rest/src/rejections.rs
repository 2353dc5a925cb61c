//! Counts the requests that get a 503 because other requests use the memory or the workers.

use std::sync::atomic::{AtomicU64, Ordering};

/// The counters of a proxy and its console. Any thread may read them.
#[derive(Debug, Default)]
pub struct Rejections([AtomicU64; LABELS.len()]);

/// What a request can lack: the memory of one stage, or a worker.
#[derive(Clone, Copy)]
pub(crate) enum Resource {
    Fetched,
    Decompressed,
    Converted,
    Responses,
    Produced,
    Workers,
}

const LABELS: [(Resource, &str); 6] = [
    (Resource::Fetched, "fetched"),
    (Resource::Decompressed, "decompressed"),
    (Resource::Converted, "converted"),
    (Resource::Responses, "responses"),
    (Resource::Produced, "produced"),
    (Resource::Workers, "workers"),
];

impl Rejections {
    /// The name of each resource, with its count.
    pub fn by_resource(&self) -> impl Iterator<Item = (&'static str, u64)> {
        LABELS.into_iter().map(|(resource, label)| (label, self.0[resource as usize].load(Ordering::Relaxed)))
    }

    pub(crate) fn count(&self, resource: Resource) {
        self.0[resource as usize].fetch_add(1, Ordering::Relaxed);
    }
}
