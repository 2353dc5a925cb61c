//! Runs that overload the brokers, fill their disks, lose racks, or concentrate on handovers or segment recycling.
//!
//! A stress is applied after all other draws and has its own random streams, so a seed without one is unaffected.
//! Those that need a cluster also choose its size and the kind of run.

mod overload;
mod racks;
mod recycling;
mod space;

use std::fmt;

use clap::ValueEnum;

pub use self::overload::{Bursts, Limits};
pub use self::space::SpaceOptions;
use super::{Kind, Options, TopicOptions, Variation};
use crate::rng::{Concern, Stream};

/// What a run stresses, in addition to its kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Stress {
    /// The load is light, and no limit is lowered.
    #[default]
    None,
    /// Bursts of clients exceed small limits and slow disks. There are no faults, and the cluster must stay stable.
    Overload,
    /// The same load, together with the run's faults and operators.
    OverloadWithFaults,
    /// Crashes, failed syncs and truncations hit logs while they start or stop recycling segments.
    Recycling,
    /// Disks fill up and stay full, while brokers with small reserves restart.
    Space,
    /// Up to nine brokers in three racks lose one rack after the other, while brokers are drained.
    Racks,
    /// Only shutdowns, drains, reassignments and preferred elections change leaders, so `acks=1` must lose nothing.
    Handovers,
    /// Deposed leaders truncate recycled segments, and lose power while they do.
    Truncations,
}

impl Variation {
    /// What the cluster is drawn with, if the run has a stress that needs a certain one.
    pub(super) fn for_cluster_stress(&self, seed: u64) -> Option<Self> {
        let rng = &mut Stream::new(seed, Concern::Stress, 4);
        let is_free = *self == Self { judge: self.judge, plant: self.plant, ..Self::default() };
        let drawn = match rng.below(100) {
            0 if is_free => Stress::Racks,
            1..3 if is_free => Stress::Handovers,
            3..7 if is_free => Stress::Truncations,
            _ => Stress::None,
        };

        let stress = self.stress.unwrap_or(drawn);
        let sizes: &[usize] = match stress {
            Stress::Racks => &[4, 5, 6, 6, 9],
            Stress::Handovers => &[3, 4, 5],
            Stress::Truncations => &[3],
            Stress::None | Stress::Overload | Stress::OverloadWithFaults | Stress::Recycling | Stress::Space => {
                return None;
            }
        };
        Some(Self {
            stress: Some(stress),
            brokers: self.brokers.or(Some(*rng.pick(sizes))),
            kind: self.kind.or(Some(Kind::Plain)),
            transactions: self.transactions || rng.chance(250),
            ..self.clone()
        })
    }
}

impl Options {
    /// Applies the requested stress if the run allows it, or draws one. With `--kind`, none is drawn.
    pub(super) fn with_stress(mut self, seed: u64, variation: &Variation) -> Self {
        let drawn = match Stream::new(seed, Concern::Stress, 0).below(100) {
            _ if variation.kind.is_some() || variation.only_share_groups || !variation.with.is_empty() => Stress::None,
            // Bursts take most of a run's time.
            0..30 | 50..65 if variation.only_tiered => Stress::None,
            0..10 => Stress::Overload,
            10..30 => Stress::OverloadWithFaults,
            30..50 => Stress::Recycling,
            // Only in a cluster can load delay heartbeats and replication.
            50..65 if self.brokers.len() > 1 => Stress::Overload,
            85.. => Stress::Space,
            _ => Stress::None,
        };
        let stress = variation.stress.unwrap_or(drawn);
        if matches!(stress, Stress::Racks | Stress::Handovers | Stress::Truncations) {
            // The cluster was drawn for this stress, so a corruption must not rule it out.
            self.faults.retain(|scheduled| !scheduled.class().is_unseen());
        }
        if !self.allows_stress(stress, variation) {
            return self;
        }

        self.stress = stress;
        let rng = &mut Stream::new(seed, Concern::Stress, 1);
        match stress {
            Stress::None => {}
            Stress::Overload => {
                self.add_overload(rng);
                self.remove_disturbances();
            }
            Stress::OverloadWithFaults => self.add_overload(rng),
            Stress::Space => self.fill_disks(variation, rng),
            Stress::Racks => self.add_rack_outages(variation, rng),
            Stress::Handovers => self.add_handovers(variation, rng),
            Stress::Recycling | Stress::Truncations => {
                self.recycle_constantly(rng);
                self.add_recycling_faults(variation, rng);
            }
        }
        self
    }

    /// Whether a stress fits the run. The rarer kinds of run depend on their own timing and segment sizes.
    fn allows_stress(&self, stress: Stress, variation: &Variation) -> bool {
        let is_scripted = variation.story.is_some() || variation.steady.is_some();
        let has_corruption = self.faults.iter().any(|scheduled| scheduled.class().is_unseen());
        if is_scripted || has_corruption || self.is_ageing {
            return false;
        }
        match stress {
            Stress::None => true,
            Stress::Space => matches!(self.kind, Kind::Plain | Kind::Ambushed | Kind::Lasting),
            Stress::Overload => self.kind == Kind::Plain,
            Stress::OverloadWithFaults => matches!(self.kind, Kind::Plain | Kind::Ambushed),
            Stress::Racks | Stress::Handovers | Stress::Truncations if self.brokers.len() < 3 => false,
            Stress::Racks | Stress::Handovers => self.kind == Kind::Plain,
            Stress::Recycling | Stress::Truncations => self.kind == Kind::Plain && variation.direct_io != Some(false),
        }
    }
}

impl TopicOptions {
    /// Overrides a configuration key.
    pub(super) fn configure(&mut self, key: &'static str, value: impl ToString) {
        self.configs.retain(|(other, _)| *other != key);
        self.configs.push((key, value.to_string()));
    }
}

/// As on the command line.
impl fmt::Display for Stress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no stress is hidden").get_name())
    }
}
