//! Checks each dead letter when it is committed.
//!
//! Property:
//! * **ShareLetter**: a letter names a record that was rejected, has used up its deliveries or was removed from the log,
//!   with Kafka's headers. It has the record's key, value, headers and timestamp if the group copies records and the log
//!   still has this one.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::records::Record;
use highwater_wire::share_acknowledge::AcknowledgeType;

use super::{JOBS, Job, ShareGroupOracle};
use crate::clock::SimTime;
use crate::oracle::Violation;

const HEADER_PREFIX: &str = "__dlq.errors.";

/// With less skew, the dead-letter topic admits the timestamp of every record.
const HARMLESS_SKEW: Duration = Duration::from_secs(30 * 60);

/// The headers that the broker has added, without their prefix.
type Headers = BTreeMap<String, String>;

impl ShareGroupOracle {
    pub(super) fn judge_letter(&mut self, mut letter: Record, at: SimTime) -> Result<(), Violation> {
        let mut headers = Headers::new();
        for (name, value) in letter.headers.extract_if(.., |(name, _)| name.starts_with(HEADER_PREFIX)) {
            let text = String::from_utf8_lossy(&value.unwrap_or_default()).into_owned();
            headers.insert(name[HEADER_PREFIX.len()..].to_owned(), text);
        }
        let Some(job) = self.subject_of(&headers) else {
            return Err(Violation { property: "ShareLetter", witness: format!("{headers:?} names no record") });
        };
        if self.log(job).has_diverged() {
            return Ok(());
        }
        self.note_open_reset(job);
        self.histories.entry(job).or_default().letters.push(at);

        let what = if !self.has_cause(job, &headers) {
            "has no such cause"
        } else if !self.has_right_copy(job, &headers, &letter) {
            "has the wrong contents"
        } else {
            return Ok(());
        };
        Err(self.violation(job, ("ShareLetter", format!("its letter {what}: {headers:?}, {letter:?}"))))
    }

    fn subject_of(&self, headers: &Headers) -> Option<Job> {
        let name = headers.get("group")?;
        let job = Job {
            group: self.groups.iter().position(|group| group.name == *name)?,
            partition: headers.get("partition")?.parse().ok()?,
            offset: headers.get("offset")?.parse().ok()?,
        };
        let log = self.logs.get(job.partition as usize)?;
        let exists = log.entries.contains_key(&job.offset) || job.offset < log.start || log.has_diverged();
        (exists && headers.get("topic")? == JOBS).then_some(job)
    }

    fn has_cause(&self, job: Job, headers: &Headers) -> bool {
        let rules = self.rules(job);
        let history = self.history(job);
        let count = headers.get("delivery.count").and_then(|count| count.parse().ok()).unwrap_or(0);
        if headers.get("message").is_some_and(|text| text == "Offset removed from the log before it was processed.") {
            return count == 0 && self.may_be_skipped(job);
        }

        let has_fewer = history.redrive.is_none() && history.deliveries.iter().any(|delivery| count < delivery.count);
        if has_fewer || !(1..=rules.group.deliveries_max).contains(&count) {
            return false;
        }

        match headers.get("message").map(String::as_str) {
            Some("Offset rejected by client.") => history.may_have(&[AcknowledgeType::Reject], SimTime(0)),
            Some("Offset delivery count exceeded the threshold.") => {
                count == rules.group.deliveries_max && history.may_be_exhausted(&rules, SimTime(0))
            }
            _ => false,
        }
    }

    fn has_right_copy(&self, job: Job, headers: &Headers, letter: &Record) -> bool {
        let rules = self.rules(job);
        let is_bare = letter.key.is_none() && letter.value.is_none() && letter.headers.is_empty();
        if !rules.group.copies_records {
            return is_bare;
        }
        if headers.contains_key("omitted") {
            return is_bare && self.may_be_skipped(job);
        }

        let moved = headers.get("timestamp").filter(|_| rules.skew > HARMLESS_SKEW);
        let timestamp = moved.and_then(|timestamp| timestamp.parse().ok()).unwrap_or(letter.timestamp);
        let copy = Record { offset: job.offset, timestamp, ..letter.clone() };
        self.log(job).entries.get(&job.offset).is_none_or(|entry| entry.record == copy)
    }
}
