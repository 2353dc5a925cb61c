//! Translates an offset exactly where the offset syncs cannot, by reading both clusters between two syncs.
//!
//! That is needed in topics with transactions or compaction, after a task's restart, and where syncs have thinned out.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_connect_api::{Context, Error, Result, TopicPartition};
use highwater_wire::records::Record;
use tokio::time::{Instant, timeout};

use crate::cluster::Side;
use crate::reader::{Reader, fingerprint};
use crate::syncs::Interval;

/// The longest search. It also bounds the memory for fingerprints.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a failed search is not repeated.
const RETRY_DELAY: Duration = Duration::from_secs(120);

/// Finds the place of a source offset in the copy.
pub(crate) struct Search {
    source: Reader,
    target: Reader,
    failures: BTreeMap<Query, (Instant, Error)>,
}

/// A source offset, and where to look for it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Query {
    pub source: TopicPartition,
    pub upstream: i64,
    pub interval: Interval,
    /// Whether retention has deleted the start of the interval in the copy.
    pub is_truncated: bool,
}

impl Search {
    pub fn new(context: &Context) -> Result<Self> {
        Ok(Self {
            source: Reader::new(context, Side::Source)?,
            target: Reader::new(context, Side::Target)?,
            failures: BTreeMap::new(),
        })
    }

    /// The offset in `copy` at which a group neither repeats nor skips a record. The error says why there is none.
    pub async fn find(&mut self, query: &Query, copy: &TopicPartition) -> Result<i64> {
        self.failures.retain(|_, (at, _)| at.elapsed() < RETRY_DELAY);
        if let Some((_, error)) = self.failures.get(query) {
            return Err(error.clone());
        }

        let outcome = timeout(SEARCH_TIMEOUT, self.read(query, copy)).await;
        self.source.close();
        self.target.close();

        let outcome = outcome.unwrap_or_else(|_| Err(Error::unavailable("the search for its offset has timed out")));
        if let Err(error) = &outcome {
            self.failures.insert(query.clone(), (Instant::now(), error.clone()));
        }
        outcome
    }

    async fn read(&mut self, query: &Query, copy: &TopicPartition) -> Result<i64> {
        let Interval { target_start, target_end, .. } = query.interval;
        let (consumed, following) = self.read_source(query).await?;

        // After a gap, the copy may have unread records that the source has deleted.
        let upcoming = following.as_ref().filter(|record| record.offset == query.upstream).map(fingerprint);
        let upcoming = upcoming.filter(|upcoming| !consumed.contains(upcoming));

        // Equal records can only be told apart by counting them, which needs all of them in the copy.
        let mut remaining = consumed.iter().filter(|other| Some(*other) == consumed.last()).count();
        let last = consumed.last().copied().filter(|_| remaining == 1 || !query.is_truncated);

        let mut first = None;
        self.target.open(copy, target_start..target_end);
        while let Some(record) = self.target.next().await? {
            let found = Some(fingerprint(&record));
            first = first.or(found);
            if found == upcoming {
                return Ok(record.offset);
            }
            if found == last {
                remaining -= 1;
                if remaining == 0 {
                    return Ok(record.offset + 1);
                }
            }
        }

        // Only transaction markers or aborted records lie between the sync and the offset.
        if consumed.is_empty() && (first.is_none() || first == following.as_ref().map(fingerprint)) {
            return Ok(target_start);
        }
        Err(Error::failed("the records around its offset differ between the clusters"))
    }

    /// The fingerprints of the interval's records before the offset, and the record that follows them.
    async fn read_source(&mut self, query: &Query) -> Result<(Vec<u64>, Option<Record>)> {
        let mut consumed = Vec::new();
        self.source.open(&query.source, query.interval.source_start..i64::MAX);
        while let Some(record) = self.source.next().await? {
            if record.offset >= query.upstream {
                return Ok((consumed, Some(record)));
            }
            if query.interval.target_start == query.interval.target_end {
                return Err(Error::unavailable("the copy has not reached its offset yet"));
            }
            consumed.push(fingerprint(&record));
        }

        if self.source.position() < query.upstream {
            return Err(Error::unavailable("its offset is beyond the source's committed records"));
        }
        Ok((consumed, None))
    }
}
