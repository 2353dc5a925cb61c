//! The guarantees of share groups.
//!
//! The checks allow for what clients cannot observe:
//! * A record is acquired at some time between the request of its fetch and the completion of its poll.
//! * A delivery may be lost on its way, so a record can reach the delivery limit unseen.
//! * An acknowledgement with an unknown outcome may have taken effect.
//! * An acknowledgement of a finished record may succeed without effect.
//!
//! Deliberately absent: exclusive locks, since a new leader forgets them and a history does not show leaders.

use std::collections::{BTreeMap, BTreeSet};

use super::logs::Logs;
use crate::history::{Detail, History, KeyId, MessageId, OperationId, Outcome, ShareRow, ShareRules, ShareVerb};
use crate::report::{Anomaly, Finding, Findings};

const NANOS_PER_MS: i64 = 1_000_000;

struct Group<'a> {
    logs: &'a Logs<'a>,
    name: KeyId,
    rules: ShareRules,
    drained: Option<OperationId>,
    records: BTreeMap<MessageId, Record>,
}

/// What has happened, or may have happened, to one record in one group.
#[derive(Default)]
struct Record {
    deliveries: Vec<Step>,
    accepts: Vec<Step>,
    releases: Vec<Step>,
    rejects: Vec<Step>,
    letters: Vec<Step>,
}

/// One record of an operation. Its bounds are times if the history has them, or else lines.
#[derive(Clone, Copy)]
struct Step {
    operation: OperationId,
    row: ShareRow,
    begin: i64,
    /// `i64::MAX` if the outcome is unknown.
    end: i64,
}

pub fn check(logs: &Logs<'_>, findings: &mut Findings<'_>) {
    for group in groups(logs).values() {
        for record in group.records.values() {
            group.check_origin(record, findings);
            group.check_redelivery(record, findings);
            group.check_backoff(record, findings);
            group.check_letters(record, findings);
        }
        group.check_order(findings);
        group.check_completeness(findings);
    }
}

fn groups<'a>(logs: &'a Logs<'a>) -> BTreeMap<KeyId, Group<'a>> {
    let mut groups = BTreeMap::new();
    for (id, operation) in logs.history.operations() {
        let Detail::Share(at) = operation.detail else { continue };
        let share = logs.history.share(at);
        let group = groups.entry(share.group).or_insert_with(|| Group::new(logs, share.group));

        let steps: fn(&mut Record) -> &mut Vec<Step> = match (share.verb, operation.outcome) {
            (ShareVerb::Configure, Outcome::Ok) => {
                group.rules = share.rules.as_deref().cloned().unwrap_or_default();
                continue;
            }
            (ShareVerb::Drained, Outcome::Ok) => {
                group.drained = Some(id);
                continue;
            }
            (ShareVerb::Acquire, Outcome::Ok) => |record| &mut record.deliveries,
            (ShareVerb::DeadLetters, Outcome::Ok) => |record| &mut record.letters,
            (ShareVerb::Accept, Outcome::Ok | Outcome::Info) => |record| &mut record.accepts,
            (ShareVerb::Reject, Outcome::Ok | Outcome::Info) => |record| &mut record.rejects,
            (ShareVerb::Release, Outcome::Ok) => |record| &mut record.releases,
            (_, Outcome::Fail | Outcome::Info) => continue,
        };
        for row in &share.rows {
            steps(group.records.entry(row.message).or_default()).push(Step::new(logs.history, id, *row));
        }
    }
    groups
}

impl<'a> Group<'a> {
    fn new(logs: &'a Logs<'a>, name: KeyId) -> Self {
        Self { logs, name, rules: ShareRules::default(), drained: None, records: BTreeMap::new() }
    }

    fn check_origin(&self, record: &Record, findings: &mut Findings<'_>) {
        let history = self.logs.history;
        for step in record.deliveries.iter().chain(&record.letters) {
            let message = step.row.message;
            let Some(send) = history.send_of(message) else {
                return self.report(findings, Anomaly::Phantom, message, "was never sent", &[step.operation]);
            };

            let proof = [send.operation, step.operation];
            if history[send.operation].outcome == Outcome::Fail {
                self.report(findings, Anomaly::AbortedRead, message, "was delivered although its send failed", &proof);
            } else if send.offset().is_some_and(|offset| offset != step.row.offset) {
                self.report(findings, Anomaly::Duplicate, message, "was delivered at another offset", &proof);
            }
        }
    }

    fn check_redelivery(&self, record: &Record, findings: &mut Findings<'_>) {
        let Some(finished) = record.finishes().chain(&record.letters).min_by_key(|step| step.end) else { return };
        if let Some(late) = record.deliveries.iter().find(|delivery| delivery.begin > finished.end) {
            let proof = [finished.operation, late.operation];
            self.report(findings, Anomaly::FinishedRedelivery, late.row.message, "was delivered again", &proof);
        }
    }

    fn check_backoff(&self, record: &Record, findings: &mut Findings<'_>) {
        if !self.logs.history.has_times() {
            return;
        }
        let unfinished_until = self.unfinished_until(record).map_or(i64::MIN, |(time, _)| time);

        // Any other release may have had no effect.
        for release in record.releases.iter().filter(|release| release.end < unfinished_until) {
            let place = usize::from(release.row.delivery.saturating_sub(1));
            let Some(backoff_ms) = self.rules.backoffs_ms.get(place) else { continue };
            let backoff = release.begin..release.begin.saturating_add(i64::from(*backoff_ms) * NANOS_PER_MS);

            let is_later = |next: &&Step| next.begin > release.end || next.row.delivery > release.row.delivery;
            if let Some(early) = record.deliveries.iter().filter(is_later).find(|next| backoff.contains(&next.end)) {
                let what = format!("was delivered within its backoff of {backoff_ms} ms");
                let proof = [release.operation, early.operation];
                self.report(findings, Anomaly::EarlyRedelivery, early.row.message, &what, &proof);
            }
        }
    }

    fn check_letters(&self, record: &Record, findings: &mut Findings<'_>) {
        let is_rejected = |letter: &Step| record.rejects.iter().any(|reject| reject.begin <= letter.end);
        if let Some(letter) = record.letters.iter().find(|letter| !self.is_at_limit(letter) && !is_rejected(letter)) {
            let what = "was neither rejected nor at the delivery limit";
            self.report(findings, Anomaly::UnjustifiedDeadLetter, letter.row.message, what, &[letter.operation]);
        }
    }

    fn check_order(&self, findings: &mut Findings<'_>) {
        if !self.rules.ordered {
            return;
        }
        let mut by_key = BTreeMap::<_, BTreeMap<i64, (&Record, &Step)>>::new();
        for (message, record) in &self.records {
            let Some(first) = record.deliveries.iter().min_by_key(|step| step.end) else { continue };
            let Some(record_key) = first.row.record_key else { continue };
            let records = by_key.entry((self.logs.history.key_of(*message), record_key)).or_default();
            records.insert(first.row.offset, (record, first));
        }

        for records in by_key.values() {
            let mut blocked_until = None;
            for (record, first) in records.values() {
                if let Some((_, witness)) = blocked_until.filter(|(time, _)| first.end < *time) {
                    let what = "was delivered while an earlier record of its key was unfinished";
                    self.report(findings, Anomaly::KeyOutOfOrder, first.row.message, what, &[witness, first.operation]);
                }
                blocked_until = blocked_until.max(self.unfinished_until(record));
            }
        }
    }

    fn check_completeness(&self, findings: &mut Findings<'_>) {
        let history = self.logs.history;
        let Some(drained) = self.drained else { return };
        let keys: BTreeSet<&str> = self.rules.keys.iter().map(String::as_str).collect();
        let undelivered = Record::default();

        for send in history.sends.iter().filter(|send| keys.contains(history.key(history.key_of(send.message)))) {
            let record = self.records.get(&send.message).unwrap_or(&undelivered);
            let is_due = history[send.operation].ended() < history[drained].invoked;
            if !is_due || !record.accepts.is_empty() || !record.letters.is_empty() {
                continue;
            }

            let cause = record.rejects.first().or_else(|| record.deliveries.iter().find(|step| self.is_at_limit(step)));
            let (anomaly, witness) = match cause {
                Some(cause) => (Anomaly::MissingDeadLetter, cause.operation),
                None => (Anomaly::LostRecord, record.deliveries.last().map_or(send.operation, |step| step.operation)),
            };
            self.report(
                findings,
                anomaly,
                send.message,
                "was not accepted and has no dead letter",
                &[witness, drained],
            );
        }
    }

    /// The last moment at which a record was certainly unfinished, and the operation that shows it.
    fn unfinished_until(&self, record: &Record) -> Option<(i64, OperationId)> {
        // Only the complete dead letters show that a record has not reached the limit unseen.
        let may_be_exhausted = self.drained.is_none()
            || record.deliveries.iter().chain(&record.letters).any(|step| self.is_at_limit(step));
        let first_finish = record.finishes().min_by_key(|step| step.begin).filter(|_| !may_be_exhausted);
        record.deliveries.iter().chain(first_finish).map(|step| (step.begin, step.operation)).max()
    }

    fn is_at_limit(&self, step: &Step) -> bool {
        self.rules.delivery_limit.is_some_and(|limit| step.row.delivery >= limit)
    }

    fn report(
        &self,
        findings: &mut Findings<'_>,
        anomaly: Anomaly,
        message: MessageId,
        what: &str,
        proof: &[OperationId],
    ) {
        let history = self.logs.history;
        findings.add(anomaly, Some(history.key_of(message)), || {
            let what = format!("share group {}: {} {what}", history.key(self.name), self.logs.describe(message));
            Finding::new(what, proof.to_vec()).about([message])
        });
    }
}

impl Record {
    fn finishes(&self) -> impl Iterator<Item = &Step> {
        self.accepts.iter().chain(&self.rejects)
    }
}

impl Step {
    fn new(history: &History, id: OperationId, row: ShareRow) -> Self {
        let operation = &history[id];
        let (begin, end) = if history.has_times() {
            (row.requested.unwrap_or(operation.invoked_at()), operation.completed_at())
        } else {
            (operation.invoked.into(), operation.completed.into())
        };
        Self { operation: id, row, begin, end: if operation.outcome == Outcome::Ok { end } else { i64::MAX } }
    }
}
