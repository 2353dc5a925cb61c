//! What real producers and statements add to a job. Only a pause changes what the other records must yield.

use highwater_sim::clock::SimTime;
use highwater_sim::rng::{Concern, Stream};
use highwater_streams_sim::internal::{Burst, InputRecord};

use super::late::Pause;
use super::{By, Job, Operator, Query};
use crate::Service;

const STREAM: u64 = 63_901;
/// How far the fast clock is ahead.
const SKEW_MS: i64 = 1_800_000;
/// The time of a filtered record. It would close the windows of all others.
const FILTERED_MS: i64 = 9_000;
/// The references that stand for NULL, if a job has that group.
const NULL_REFERENCES: [&str; 2] = ["k0,", "k1,"];
/// Two of these overflow a BIGINT.
const LARGE: i64 = 1 << 62;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Oddities {
    /// Some records come from a second producer, whose clock is ahead of the brokers'.
    has_fast_clock: bool,
    has_filtered_outlier: bool,
    pub(super) has_large_values: bool,
    /// Some references are empty, which SQL reads as NULL.
    pub(super) has_null_group: bool,
    /// The statement has no `GRACE PERIOD`, and relies on the default.
    pub omits_grace: bool,
    pub(super) pause: Option<Pause>,
}

impl Job {
    /// Draws its oddities.
    pub fn with_oddities(mut self, service: Service, seed: u64) -> Self {
        if self.replay.is_some() || self.intervention.is_some() {
            return self;
        }
        let mut rng = Stream::new(seed, Concern::Client, STREAM);
        let is_aggregate = matches!(self.query, Query::Totals | Query::Windows { .. } | Query::Sessions { .. });
        let is_over = matches!(self.query, Query::Sql(Operator::Rows | Operator::Range));
        let is_join = matches!(self.query, Query::Pairs(_) | Query::Sql(Operator::SelfJoin));

        // Only the default of `OVER` covers records that are out of order after a long pause.
        let has_no_late_record = (is_join || self.by == By::Reference) && (self.grace_ms == 0 || !self.is_live);
        let can_omit_grace = is_over || service == Service::Sql && has_no_late_record;

        self.oddities = Oddities {
            has_fast_clock: (is_aggregate || is_over || is_join || self.query == Query::Rollup) && rng.chance(400),
            has_filtered_outlier: (is_aggregate || is_over) && rng.chance(400),
            has_large_values: is_aggregate && service == Service::Sql && rng.chance(400) && self.fails_at_source(),
            omits_grace: can_omit_grace && rng.chance(500),
            has_null_group: false,
            pause: None,
        };
        if is_join && !self.oddities.omits_grace && rng.chance(500) {
            // Records then arrive after their windows have ended.
            self.grace_ms = 4 * self.size_ms;
        }

        if self.may_pause() && rng.chance(500) {
            let pause = Pause {
                topic: self.inputs()[rng.index(self.inputs().len())],
                partition: rng.index(self.partitions as usize) as i32,
            };
            self.is_live = true;
            let omits_grace = self.oddities.omits_grace && (is_over || self.grace_ms == 0);
            self.oddities = Oddities { pause: Some(pause), omits_grace, ..Oddities::default() };
        } else {
            self.oddities.has_null_group = service != Service::Streams && self.groups_by_reference() && rng.chance(500);
        }
        self
    }

    /// Whether an overflow names one record of the source, and the oracle can do without that.
    fn fails_at_source(&self) -> bool {
        let is_combined = self.combines
            && matches!(self.query, Query::Windows { is_final: true, .. } | Query::Sessions { is_final: true });
        let is_hopping = matches!(self.query, Query::Windows { overlap: 2.., .. });
        self.by == By::Key && !self.repartitions_sources && !is_combined && !is_hopping
    }

    fn groups_by_reference(&self) -> bool {
        let groups = match self.query {
            Query::Sql(operator) => matches!(
                operator,
                Operator::Union
                    | Operator::LastRow
                    | Operator::TopOfStream
                    | Operator::JoinOfWindows
                    | Operator::AggregateOfWindows
            ),
            query => matches!(query, Query::Totals | Query::Windows { .. } | Query::Sessions { .. }),
        };
        self.query == Query::Regrouped || groups && self.by == By::Reference
    }

    /// Whether a pause can make records late, and their dead letters tell what the result must be.
    fn may_pause(&self) -> bool {
        let is_repartitioned = self.by == By::Reference;
        let has_rule = match self.query {
            Query::Windows { overlap: 1, .. } | Query::Sql(Operator::Union) => is_repartitioned,
            Query::Sessions { .. } => is_repartitioned && self.grace_ms > 0,
            query => matches!(query, Query::Pairs(_) | Query::Sql(Operator::Rows | Operator::Range)),
        };
        has_rule && (self.partitions > 1 || self.inputs().len() > 1)
    }
}

impl Oddities {
    /// Adds their records. Each comes directly before an ordinary one with its key and reference.
    pub(super) fn add_to(self, bursts: &mut [Burst], rng: &mut Stream) {
        let mut needs_filtered = self.has_filtered_outlier;
        for (burst, number) in bursts.iter_mut().zip(1_000..) {
            let Some((reference, mut added)) = burst.records.first().and_then(readable) else { continue };

            if self.has_fast_clock && rng.chance(150) {
                added.record.timestamp = SimTime(0).wall_ms() + SKEW_MS;
                added.record.value = Some(format!("{reference},{number}").into());
            } else if self.has_large_values && rng.chance(300) {
                added.record.value = Some(format!("{reference},{}", LARGE + number).into());
            } else if needs_filtered && rng.chance(100) {
                needs_filtered = false;
                added.record.timestamp = FILTERED_MS;
                added.record.value = None;
            } else {
                continue;
            }
            burst.records.insert(0, added);
        }

        let values =
            bursts.iter_mut().flat_map(|burst| &mut burst.records).filter_map(|input| input.record.value.as_mut());
        for value in values.filter(|_| self.has_null_group) {
            if NULL_REFERENCES.iter().any(|reference| value.starts_with(reference.as_bytes())) {
                *value = value.slice("k0".len()..);
            }
        }
    }
}

/// Whether two such records overflow a sum.
pub(crate) fn is_large(input: &InputRecord) -> bool {
    let value = input.record.value.as_deref().and_then(|value| str::from_utf8(value).ok());
    value.and_then(|value| value.split_once(',')?.1.parse::<i64>().ok()).is_some_and(|number| number >= LARGE)
}

/// The reference of a readable record, and a copy of the record.
fn readable(input: &InputRecord) -> Option<(String, InputRecord)> {
    let (reference, number) = str::from_utf8(input.record.value.as_deref()?).ok()?.split_once(',')?;
    number.parse::<i64>().is_ok().then(|| (reference.to_owned(), input.clone()))
}
