//! What one group has done with one record.
//!
//! Properties:
//! * **ShareAckDurable**: a fetch that is sent after a record's acceptance or rejection was confirmed, or after its letter
//!   was committed, does not get it.
//! * **ShareOneLock**: while a leader stays, a locked record is neither delivered again nor acknowledged by another member.
//! * **ShareNeverEarly**: no record is delivered before its delay or backoff is over, but for the skew of the clocks.
//! * **ShareDeliveryCount**: the delivery count stays within its limit. It grows with each delivery of one leader, and
//!   with each confirmed release, unless the member closes. A record's first clean close leaves the count unchanged.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use highwater_wire::share_acknowledge::AcknowledgeType::{self, Accept, Gap, Reject, Release, Renew};

use super::{Failure, require};
use crate::clock::SimTime;
use crate::options::{DRIFT_PPM_MAX, ShareGroupOptions};

/// The deliveries and acknowledgements of one record in one share group.
#[derive(Debug, Default)]
pub(super) struct History {
    pub deliveries: Vec<Delivery>,
    pub acknowledgements: Vec<Acknowledgement>,
    /// When each of its letters was committed.
    pub letters: Vec<SimTime>,
    /// When a redrive may have taken effect. The range has no end unless the redrive was confirmed.
    pub redrive: Option<Range<SimTime>>,
}

pub(super) static EMPTY: History =
    History { deliveries: Vec::new(), acknowledgements: Vec::new(), letters: Vec::new(), redrive: None };

/// A record in the response to a fetch.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    /// The member's number.
    pub member: u32,
    /// The share session's number.
    pub session: usize,
    /// The broker's index.
    pub broker: usize,
    /// The oracle's number for the leadership, if one lasted from the request to the response.
    pub term: Option<u32>,
    /// When the fetch was sent.
    pub asked_at: SimTime,
    /// When its response arrived.
    pub received_at: SimTime,
    /// The delivery count.
    pub count: i16,
}

/// An acknowledgement of one record.
#[derive(Clone, Copy, Debug)]
pub struct Acknowledgement {
    /// The member's number.
    pub member: u32,
    /// The broker's index.
    pub broker: usize,
    /// As in a [`Delivery`].
    pub term: Option<u32>,
    /// The delivery that it is meant for; `None` if the member never had the record.
    pub delivery: Option<Delivery>,
    /// Its type.
    pub kind: AcknowledgeType,
    /// The session that its request closes, if any.
    pub closes: Option<usize>,
    /// When it was sent.
    pub sent_at: SimTime,
    /// Its result so far.
    pub outcome: Outcome,
}

/// The result of an acknowledgement or a redrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It may take effect at any time.
    Unknown,
    /// It has no effect.
    Refused,
    /// Its success was reported at this time.
    Confirmed(SimTime),
}

/// What a history is judged by.
pub(super) struct Rules<'a> {
    pub group: &'a ShareGroupOptions,
    pub sessions: &'a [SimTime],
    /// How far any two wall clocks may differ.
    pub skew: Duration,
    pub closed: &'a BTreeSet<u32>,
    pub blind_fetches: &'a [SimTime],
}

impl History {
    pub fn judge(&self, rules: &Rules<'_>) -> Result<(), Failure> {
        for (index, delivery) in self.deliveries.iter().enumerate() {
            let is_counted = (1..=rules.group.deliveries_max).contains(&delivery.count);
            require(is_counted, "ShareDeliveryCount", || format!("{delivery} is beyond the limit"))?;

            let is_dead = self.letters.iter().any(|at| *at < delivery.asked_at)
                && !self.may_be_redriven(SimTime(0), delivery.received_at);
            require(!is_dead, "ShareAckDurable", || format!("{delivery} follows its letter"))?;

            self.judge_lock(index, rules)?;
            for acknowledgement in self.acknowledgements.iter().filter(|ack| ack.confirmed_at() < delivery.asked_at) {
                self.judge_redelivery(acknowledgement, delivery, rules)?;
            }
        }
        self.judge_first_close(rules)
    }

    /// Whether the group's start offset may have passed the record. After a confirmed redrive, it must end again.
    pub fn may_be_finished(&self, rules: &Rules<'_>) -> bool {
        let confirmed = self.redrive.as_ref().filter(|redrive| redrive.end != SimTime::NEVER);
        let since = confirmed.map_or(SimTime(0), |redrive| redrive.start);
        let is_discarded = !rules.group.has_letters && self.may_have(&[Reject], since);
        is_discarded || self.may_have(&[Accept, Gap], since) || self.letters.iter().any(|at| *at >= since)
    }

    /// Whether the record's deliveries may have ended at or after a time.
    pub fn may_have_ended(&self, rules: &Rules<'_>, since: SimTime) -> bool {
        self.may_have(&[Accept, Gap, Reject], since) || self.may_be_exhausted(rules, since)
    }

    /// Whether such an acknowledgement by a member that had the record may have taken effect at or after a time.
    pub fn may_have(&self, kinds: &[AcknowledgeType], since: SimTime) -> bool {
        let mut own = self.acknowledgements.iter().filter(|ack| ack.delivery.is_some());
        own.any(|ack| kinds.contains(&ack.kind) && ack.may_apply_from(since))
    }

    pub fn may_be_exhausted(&self, rules: &Rules<'_>, since: SimTime) -> bool {
        let seen = self.deliveries.iter().filter(|delivery| delivery.received_at >= since).count();
        seen + rules.blind_fetches.len() >= rules.group.deliveries_max as usize
    }

    /// Checks a record whose first delivery has ended in a clean close.
    fn judge_first_close(&self, rules: &Rules<'_>) -> Result<(), Failure> {
        let Some((first, later)) = self.deliveries.split_first() else { return Ok(()) };
        let Some(ack) = self.acknowledgements.iter().find(|ack| ack.member == first.member) else { return Ok(()) };
        let was_locked = first.term.is_some()
            && ack.term == first.term
            && ack.confirmed_at() < first.asked_at + without_drift(rules.group.lock);
        if !was_locked || first.count != 1 || ack.kind != Release || ack.closes != Some(first.session) {
            return Ok(());
        }

        // A fetch without a response may have had the delivery that is missing.
        let is_certain = |next: &&Delivery| rules.blind_fetches.first().is_none_or(|sent| next.received_at < *sent);
        let Some(next) = later.iter().find(is_certain) else { return Ok(()) };
        require(later.iter().any(|other| other.count == 1), "ShareDeliveryCount", || {
            format!("{next} follows {ack}, which closed its session")
        })
    }

    /// Checks a delivery that was requested after an acknowledgement had been confirmed.
    fn judge_redelivery(&self, ack: &Acknowledgement, next: &Delivery, rules: &Rules<'_>) -> Result<(), Failure> {
        if self.may_be_redriven(ack.delivery.map_or(SimTime(0), |delivery| delivery.asked_at), next.received_at) {
            return Ok(());
        }
        let witness = || format!("{next} follows {ack}");
        match (ack.kind, ack.delivery) {
            (Renew, _) => Ok(()),
            (Accept | Gap | Reject, _) => Err(("ShareAckDurable", witness())),
            (Release, None) => Err(("ShareOneLock", witness())),
            (Release, Some(released)) if ack.closes.is_some() && next.count == released.count => Ok(()),
            (Release, Some(released)) => {
                require(next.count > released.count, "ShareDeliveryCount", witness)?;
                let due = ack.sent_at + rules.backoff_after(released.count);
                require(next.received_at + rules.skew >= due, "ShareNeverEarly", witness)
            }
        }
    }

    /// Checks the lock of one delivery against the rest of its leadership, in which counts order the deliveries.
    fn judge_lock(&self, index: usize, rules: &Rules<'_>) -> Result<(), Failure> {
        let held = &self.deliveries[index];
        if held.term.is_none() {
            return Ok(());
        }
        let locked_until = self.locked_until(held, rules);

        for (other, next) in self.deliveries.iter().enumerate() {
            let is_apart = other == index
                || next.term != held.term
                || self.may_be_redriven(held.asked_at.min(next.asked_at), held.received_at.max(next.received_at));
            let may_precede =
                next.count < held.count || next.count == held.count && rules.closed.contains(&next.member);
            if is_apart || may_precede && next.asked_at < held.received_at {
                continue;
            }
            let witness = || format!("{next} follows {held}, which was locked until {}", seconds(locked_until));
            require(next.received_at >= locked_until, "ShareOneLock", witness)?;
            if next.count == held.count && rules.closed.contains(&held.member) {
                continue;
            }
            require(next.count > held.count, "ShareDeliveryCount", witness)?;
            require(next.received_at >= locked_until + rules.backoff_after(held.count), "ShareNeverEarly", witness)?;
        }

        for ack in self.acknowledgements.iter().filter(|ack| ack.member != held.member && ack.term == held.term) {
            let is_within = held.received_at <= ack.sent_at && ack.confirmed_at() < locked_until;
            require(!is_within, "ShareOneLock", || format!("{ack} succeeded during the lock of {held}"))?;
        }
        Ok(())
    }

    /// The earliest time at which a lock can have ended: by expiry, by an acknowledgement, or with its session.
    fn locked_until(&self, held: &Delivery, rules: &Rules<'_>) -> SimTime {
        let lock = without_drift(rules.group.lock);
        let mut expiry = held.asked_at + lock;
        let mut given_up = rules.sessions[held.session];
        for ack in self.acknowledgements.iter().filter(|ack| (ack.member, ack.broker) == (held.member, held.broker)) {
            if ack.kind == Renew && held.received_at <= ack.sent_at && ack.confirmed_at() < expiry {
                expiry = ack.sent_at + lock;
            } else if ack.kind != Renew && ack.may_apply_from(held.asked_at) {
                given_up = given_up.min(ack.sent_at);
            }
        }
        expiry.min(given_up).max(held.asked_at)
    }

    fn may_be_redriven(&self, from: SimTime, to: SimTime) -> bool {
        self.redrive.as_ref().is_some_and(|redrive| redrive.start <= to && from <= redrive.end)
    }
}

impl Acknowledgement {
    fn confirmed_at(&self) -> SimTime {
        match self.outcome {
            Outcome::Confirmed(at) => at,
            Outcome::Unknown | Outcome::Refused => SimTime::NEVER,
        }
    }

    fn may_apply_from(&self, time: SimTime) -> bool {
        self.outcome != Outcome::Refused && self.confirmed_at() >= time
    }
}

impl Rules<'_> {
    fn backoff_after(&self, deliveries: i16) -> Duration {
        let double = |backoff: Duration, _| (backoff * 2).min(self.group.backoff_max);
        without_drift((1..deliveries).fold(self.group.backoff, double))
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut steps = Vec::new();
        steps.extend(self.deliveries.iter().map(|delivery| (delivery.received_at, delivery.to_string())));
        steps.extend(self.acknowledgements.iter().map(|ack| (ack.sent_at, ack.to_string())));
        steps.extend(self.letters.iter().map(|at| (*at, format!("letter at {}", seconds(*at)))));
        steps.extend(self.redrive.iter().map(|sent| (sent.start, format!("redrive at {}", seconds(sent.start)))));
        steps.sort_by_key(|(at, _)| *at);

        let steps: Vec<String> = steps.into_iter().map(|(_, step)| step).collect();
        write!(f, "[{}]", steps.join("; "))
    }
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "delivery {} to member {} by broker {}", self.count, self.member, self.broker + 1)?;
        write!(f, " ({} to {})", seconds(self.asked_at), seconds(self.received_at))
    }
}

impl fmt::Display for Acknowledgement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} of member {} at broker {} ({}",
            self.kind,
            self.member,
            self.broker + 1,
            seconds(self.sent_at)
        )?;
        match self.outcome {
            Outcome::Unknown => f.write_str(", outcome unknown)"),
            Outcome::Refused => f.write_str(", refused)"),
            Outcome::Confirmed(at) => write!(f, ", confirmed at {})", seconds(at)),
        }
    }
}

/// The true time in which the fastest clock measures a duration.
pub(super) fn without_drift(duration: Duration) -> Duration {
    duration - duration * DRIFT_PPM_MAX / 1_000_000
}

fn seconds(time: SimTime) -> String {
    time.to_string().trim_start().to_owned()
}
