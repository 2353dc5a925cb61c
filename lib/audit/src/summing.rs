//! Sums up repeated rejections.
//!
//! The first rejection of its kind in a period passes at once, and its repeats follow as one record when the period
//! ends. Each caller has an allowance of kinds. What exceeds it is summed by interface and outcome alone.
//!
//! Invariants:
//! * The counts of the records that come out add up to those that went in.
//! * No caller uses another's allowance, and unauthenticated callers cannot take the places of users.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use highwater_security::Principal;

use crate::{Outcome, Record};

/// The kinds that pass for a user who has been quiet.
const USER_KINDS_MAX: usize = 256;
/// The same for an address whose callers have not authenticated.
const ADDRESS_KINDS_MAX: usize = 64;
/// By how much an allowance recovers in each period.
const KINDS_PER_PERIOD: usize = 16;
/// The most users, and the most addresses, that are told apart at a time.
const CALLERS_MAX: usize = 512;
/// Stands for the values that a sum does not tell apart.
const VARIOUS: &str = "*";

/// The counts of repeated rejections in the current period.
#[derive(Debug, Default)]
pub(crate) struct Summing {
    /// How much of its allowance each user has used.
    users: BTreeMap<String, usize>,
    addresses: BTreeMap<IpAddr, usize>,
    /// This period's kinds, which are records without time and count.
    kinds: BTreeMap<Record, Repeats>,
}

#[derive(Debug, Default)]
struct Repeats {
    count: u64,
    last_ms: i64,
}

impl Summing {
    /// Counts a rejection, and returns it if it is to be recorded at once.
    pub(crate) fn count(&mut self, record: Record) -> Option<Record> {
        let mut kind = Record { time_ms: 0, count: 0, ..record.clone() };
        if !self.kinds.contains_key(&kind) {
            let Err(coarser) = self.charge(&kind) else {
                self.kinds.insert(kind, Repeats::default());
                return Some(record);
            };
            kind = *coarser;
        }

        let repeats = self.kinds.entry(kind).or_default();
        repeats.count = repeats.count.saturating_add(record.count);
        repeats.last_ms = record.time_ms;
        None
    }

    /// Ends the period, and returns its sums.
    pub(crate) fn end_period(&mut self) -> Vec<Record> {
        recover(&mut self.users);
        recover(&mut self.addresses);

        let repeated = std::mem::take(&mut self.kinds).into_iter().filter(|(_, repeats)| repeats.count > 0);
        repeated.map(|(kind, repeats)| Record { time_ms: repeats.last_ms, count: repeats.count, ..kind }).collect()
    }

    /// Charges a new kind to its caller's allowance, or returns the coarser kind under which it is summed.
    fn charge(&mut self, kind: &Record) -> Result<(), Box<Record>> {
        let is_user = kind.outcome != Outcome::Unauthenticated && kind.principal != Principal::anonymous().to_string();
        let (used, kinds_max) = match is_user {
            true => (place(&mut self.users, &kind.principal), USER_KINDS_MAX),
            false => (place(&mut self.addresses, &kind.address), ADDRESS_KINDS_MAX),
        };

        let has_place = used.is_some();
        if let Some(used) = used.filter(|used| **used < kinds_max) {
            *used += 1;
            return Ok(());
        }

        Err(Box::new(Record {
            principal: if has_place && is_user { kind.principal.clone() } else { VARIOUS.to_owned() },
            address: if has_place && !is_user { kind.address } else { Ipv4Addr::UNSPECIFIED.into() },
            operation: VARIOUS.to_owned(),
            resource_type: VARIOUS.to_owned(),
            resource: VARIOUS.to_owned(),
            permission: None,
            detail: "too many different requests to list".to_owned(),
            reported_by: None,
            ..*kind
        }))
    }
}

/// A caller's used allowance, unless the table is full.
fn place<'a, K: Ord + Clone>(callers: &'a mut BTreeMap<K, usize>, caller: &K) -> Option<&'a mut usize> {
    let has_place = callers.len() < CALLERS_MAX || callers.contains_key(caller);
    has_place.then(|| callers.entry(caller.clone()).or_default())
}

fn recover<K: Ord>(callers: &mut BTreeMap<K, usize>) {
    callers.retain(|_, used| {
        *used = used.saturating_sub(KINDS_PER_PERIOD);
        *used > 0
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Interface;
    use crate::record::tests::sample;

    fn flood(summing: &mut Summing) -> usize {
        (0..1000).filter_map(|topic| summing.count(sample("eve", Outcome::Denied, topic))).count()
    }

    #[test]
    fn the_first_passes_and_its_repeats_follow_as_one_record() {
        let mut summing = Summing::default();
        let at = |time_ms| Record { time_ms, ..sample("eve", Outcome::Denied, "t") };
        assert_eq!([1, 2, 3].map(|time_ms| summing.count(at(time_ms))), [Some(at(1)), None, None]);
        assert_eq!(summing.end_period(), [Record { count: 2, ..at(3) }]);
        assert_eq!(summing.count(at(4)), Some(at(4)));
        assert_eq!(summing.end_period(), []);
    }

    #[test]
    fn a_flood_is_counted_under_its_user_and_hides_no_other() {
        let mut summing = Summing::default();
        assert_eq!(flood(&mut summing), USER_KINDS_MAX);
        assert!(summing.count(sample("bob", Outcome::Denied, "t")).is_some());

        let [sum] = &summing.end_period()[..] else { panic!("one sum is expected") };
        assert_eq!((sum.principal.as_str(), sum.count), ("User:eve", 1000 - USER_KINDS_MAX as u64));
        assert_eq!(flood(&mut summing), KINDS_PER_PERIOD);
    }

    #[test]
    fn claiming_a_name_from_many_addresses_does_not_hide_that_user() {
        let mut summing = Summing::default();
        let claim = |from| Record::unauthenticated(Interface::Kafka, Some("bob"), IpAddr::V4(from), String::new());
        let passed = (1..=2000).filter_map(|bits| summing.count(claim(Ipv4Addr::from_bits(bits))));
        assert_eq!(passed.count(), CALLERS_MAX);
        assert!(summing.count(sample("bob", Outcome::Denied, "t")).is_some());

        let counts: Vec<_> = summing.end_period().iter().map(|sum| sum.count).collect();
        assert_eq!(counts, [2000 - CALLERS_MAX as u64]);
    }
}
