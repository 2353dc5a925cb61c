//! A page of the audit log, newest first.
//!
//! The partitions are scanned backwards, always the one that is less far back in time. A page has only the matches that
//! are newer than everything unscanned, so pages follow each other without a gap or a repetition.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use highwater_audit::{Filter, Interface, Outcome, Record};
use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::{Event, Isolation, TopicPartition};
use highwater_http::Response;
use highwater_rest::Failure;
use highwater_rest::reading::FetchEvent;
use highwater_security::acl::reserved::AUDIT_TOPIC;
use serde::Deserialize;
use serde_json::json;

use crate::call::{Call, ok};
use crate::reader::Reader;
use crate::{offsets, topics};

/// The most matches that a page takes from each partition.
const MATCHES_MAX: usize = 100;
/// The offsets of each scan of one request. They grow while matches are rare.
const WINDOWS: [i64; 8] = [200, 200, 2000, 2000, 20_000, 20_000, 50_000, 50_000];

#[derive(Deserialize)]
struct Query {
    since: Option<i64>,
    principal: Option<String>,
    resource: Option<String>,
    outcome: Option<Outcome>,
    interface: Option<Interface>,
    /// The offset before which to continue in each partition, from the previous page.
    cursor: Option<BTreeMap<i32, i64>>,
}

/// The scan of one partition.
struct Scan {
    index: i32,
    unscanned: Range<i64>,
    /// When the oldest scanned record was appended.
    reached_ms: i64,
    /// The newest first.
    matches: Vec<Match>,
}

struct Match {
    offset: i64,
    appended_ms: i64,
    record: Record,
}

pub(crate) async fn page(call: &Call) -> Result<Response, Failure> {
    let _share = call.proxy.take_one(&call.console.streams, "searches and queries")?;
    let query: Query = call.body()?;
    let filter = Filter {
        since_ms: query.since,
        until_ms: None,
        principal: query.principal,
        resource: query.resource,
        outcomes: Vec::from_iter(query.outcome),
        interfaces: Vec::from_iter(query.interface),
    };

    let mut scans = begin(call, &filter, query.cursor.as_ref()).await?;
    for window in WINDOWS {
        let Some(scan) = least_advanced(&mut scans).filter(|scan| scan.matches.len() < MATCHES_MAX) else { break };
        scan.extend(call, &filter, window).await?;
    }

    let horizon_ms = least_advanced(&mut scans).map_or(i64::MIN, |scan| scan.reached_ms);
    let mut records = Vec::new();
    let mut cursor = BTreeMap::new();
    for mut scan in scans {
        let count = scan.matches.iter().take_while(|found| found.appended_ms >= horizon_ms).count();
        let end = scan.matches.get(count).map_or(scan.unscanned.end, |withheld| withheld.offset + 1);
        if end > scan.unscanned.start {
            cursor.insert(scan.index, end);
        }
        records.extend(scan.matches.drain(..count).map(|found| found.record));
    }

    records.sort_by_key(|record| std::cmp::Reverse(record.time_ms));
    ok(&json!({"records": records, "cursor": (!cursor.is_empty()).then_some(cursor)}))
}

impl Scan {
    /// Scans the newest `window` offsets that are left, or as many of them as fill the page.
    async fn extend(&mut self, call: &Call, filter: &Filter, window: i64) -> Result<(), Failure> {
        let end = self.unscanned.end;
        let start = self.unscanned.start.max(end - window);
        let wanted = MATCHES_MAX - self.matches.len();

        let partition = TopicPartition::new(AUDIT_TOPIC, PartitionIndex(self.index));
        let mut reader = Reader::new(call, &partition, Offset(start));
        let mut newest = VecDeque::new();
        let mut oldest_ms = self.reached_ms;
        let mut position = start;
        while position < end {
            let mut backlog = match reader.next().await? {
                FetchEvent::Records(backlog) => backlog,
                FetchEvent::Rejected(failure) => return Err(failure),
                FetchEvent::Other(Event::ConsumeFailed { partition, error }) => {
                    return Err(Failure::of_fetch(&partition, &error));
                }
                FetchEvent::Other(Event::ReachedEnd { offset, .. }) if offset.0 >= end => break,
                FetchEvent::Other(_) => continue,
            };

            while position < end
                && let Some(stored) = backlog.next(&call.proxy).await?
            {
                position = stored.offset + 1;
                oldest_ms = oldest_ms.min(stored.timestamp);
                let record = Record::from_json(stored.value.as_deref().unwrap_or_default())
                    .map_err(|error| Failure::new(422, error).at_record(backlog.partition(), stored.offset))?;
                if (start..end).contains(&stored.offset) && filter.matches(&record) {
                    newest.push_front(Match { offset: stored.offset, appended_ms: stored.timestamp, record });
                    newest.truncate(wanted);
                }
            }
        }

        if newest.len() == wanted {
            self.unscanned.end = newest[wanted - 1].offset;
            self.reached_ms = newest.iter().map(|found| found.appended_ms).fold(self.reached_ms, i64::min);
        } else {
            self.unscanned.end = start;
            self.reached_ms = oldest_ms;
        }
        self.matches.extend(newest);
        Ok(())
    }
}

async fn begin(call: &Call, filter: &Filter, cursor: Option<&BTreeMap<i32, i64>>) -> Result<Vec<Scan>, Failure> {
    let topics = [topics::named(call, AUDIT_TOPIC).await?];
    let since = filter.appended_since_ms().unwrap_or(EARLIEST);
    let starts = offsets::list(call, &topics, since, Isolation::ReadUncommitted).await?;
    let ends = offsets::list(call, &topics, LATEST, Isolation::ReadUncommitted).await?;

    let mut scans = Vec::new();
    for index in filter.partitions() {
        let key = (AUDIT_TOPIC.to_owned(), index);
        let start = offsets::required(&starts, &key)?;
        // A cursor omits the partitions that have been scanned completely.
        let before = cursor.map_or(i64::MAX, |cursor| cursor.get(&index).copied().unwrap_or(0));
        let end = offsets::required(&ends, &key)?.min(before);

        // The start is negative if all records are older than the filter's time.
        if (0..end).contains(&start) {
            scans.push(Scan { index, unscanned: start..end, reached_ms: i64::MAX, matches: Vec::new() });
        }
    }
    Ok(scans)
}

fn least_advanced(scans: &mut [Scan]) -> Option<&mut Scan> {
    scans.iter_mut().filter(|scan| !scan.unscanned.is_empty()).max_by_key(|scan| scan.reached_ms)
}
