//! The brokers' newest samples of sizes, rates and lags. They are up to five seconds old.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client_machine::admin;
use highwater_wire::DescribeActivityRequest;
use highwater_wire::describe_activity::ActivitySample;

use super::Admin;
use crate::error::CliError;
use crate::options::ClientOptions;

/// A list waits this long for the numbers beside its names.
const LIST_WAIT_MAX: Duration = Duration::from_secs(1);

/// One sample of each broker.
#[derive(Default)]
pub struct Samples {
    /// By the broker's id.
    pub by_broker: BTreeMap<i32, ActivitySample>,
    /// The brokers without one: they are down, have just started, or are Kafka's.
    pub missing: Vec<i32>,
}

impl Samples {
    /// Sends a request to all brokers at once.
    pub async fn read(admin: &mut Admin, request: DescribeActivityRequest) -> Result<Self, CliError> {
        let (_, brokers) = admin.cluster().await?;
        let running = brokers.iter().filter(|broker| !broker.is_down);
        let requests: Vec<_> = running.map(|broker| (broker, request.clone())).collect();

        // A broker of the previous version responds without the clients.
        let is_whole = |sample: &ActivitySample| sample.clients.is_some() || !request.wants_clients;
        let mut by_broker = BTreeMap::new();
        for (broker, response) in admin.call_each(&requests).await? {
            let newest = response.ok().and_then(|mut response| response.samples.pop());
            by_broker.extend(newest.filter(is_whole).map(|sample| (broker, sample)));
        }

        let missing = brokers.iter().map(|broker| broker.id).filter(|id| !by_broker.contains_key(id)).collect();
        Ok(Self { by_broker, missing })
    }

    /// The samples that arrive soon. A list is useful without them, so a failure gives none.
    pub async fn for_list(options: &ClientOptions) -> Self {
        let mut admin = Admin::with_timeout(options, LIST_WAIT_MAX);
        Self::read(&mut admin, admin::cluster::describe_activity(None, None)).await.unwrap_or_default()
    }

    /// The size of all replicas of each topic; none unless every broker has reported.
    pub fn topic_sizes(&self) -> BTreeMap<&str, u64> {
        let mut sizes = BTreeMap::new();
        if self.missing.is_empty() {
            for topic in self.by_broker.values().flat_map(|sample| &sample.topics) {
                let size: &mut u64 = sizes.entry(topic.name.as_str()).or_default();
                *size = size.saturating_add(topic.bytes.unsigned_abs());
            }
        }
        sizes
    }

    /// The lag in records of each group that a broker has measured in full, by broker and group.
    pub fn group_lags(&self) -> BTreeMap<(i32, &str), i64> {
        let mut lags = BTreeMap::new();
        for (broker, sample) in &self.by_broker {
            for row in &sample.lags {
                let lag: &mut i64 = lags.entry((*broker, row.group.as_str())).or_default();
                *lag = lag.saturating_add(row.records);
            }
            for group in &sample.unmeasured_groups {
                lags.remove(&(*broker, group.as_str()));
            }
        }
        lags
    }
}
