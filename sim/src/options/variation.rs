//! Overrides of what a seed draws, to find out what a failure needs or which faults are effective.

use std::fmt;

use super::{Judge, Kind, Stress};
use crate::faults::FaultClass;
use crate::plant::Bug;
use crate::scenario::NamedScenario;
use crate::topology::BROKERS_MAX;

/// Overrides of what a seed draws; none by default.
#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
pub struct Variation {
    /// Run this scripted scenario.
    #[arg(long, conflicts_with_all = ["brokers", "steady", "calm"])]
    pub story: Option<NamedScenario>,
    /// The number of brokers in every run.
    #[arg(long, value_parser = parse_brokers)]
    pub brokers: Option<usize>,
    /// Run a steady load for this many simulated seconds before all faults are healed.
    #[arg(long, value_name = "SECONDS")]
    pub steady: Option<u64>,
    /// Let hours or days of simulated time pass in every run.
    #[arg(long, conflicts_with = "steady")]
    pub ageing: bool,
    /// The kind of every run that has enough brokers.
    #[arg(long, conflicts_with_all = ["story", "steady", "ageing"])]
    pub kind: Option<Kind>,
    /// What to stress in every run that allows it. With --kind or --with, only this flag adds a stress.
    #[arg(long)]
    pub stress: Option<Stress>,
    /// Add transactional clients to every run without corruption on the network. With --kind, only this flag adds them.
    #[arg(long, conflicts_with_all = ["story", "steady", "ageing"])]
    pub transactions: bool,
    /// Whether there are share groups, in every run without ageing or corruption on the network. With --kind, only this
    /// flag adds them.
    #[arg(long)]
    pub share_groups: Option<bool>,
    /// Add share groups, and leave out all other producers and consumers, which makes a run faster.
    #[arg(long, conflicts_with_all = ["share_groups", "story", "steady", "ageing", "stress", "transactions"])]
    pub only_share_groups: bool,
    /// Whether topics are tiered, in every run without ageing or corruption on the network. With --kind or --brokers,
    /// only a flag adds tiered storage.
    #[arg(long)]
    pub tiered: Option<bool>,
    /// Add tiered storage to every run, with more transactions and fewer other clients.
    #[arg(long, conflicts_with_all = ["tiered", "only_share_groups", "story", "steady", "ageing"])]
    pub only_tiered: bool,
    /// Whether topics are encrypted at rest, in every run.
    #[arg(long)]
    pub encrypted: Option<bool>,
    /// Whether brokers use the write-ahead log (WAL) for small batches, in every run.
    #[arg(long)]
    pub write_ahead: Option<bool>,
    /// Whether brokers use direct I/O and recycle segments, in every run.
    #[arg(long)]
    pub direct_io: Option<bool>,
    /// Inject no faults.
    #[arg(long)]
    pub calm: bool,
    /// The checkers that judge each run.
    #[arg(long, value_enum, default_value_t)]
    pub judge: Judge,
    /// Inject these fault classes in every run where they apply.
    #[arg(long, value_delimiter = ',')]
    pub with: Vec<FaultClass>,
    /// Never inject these fault classes.
    #[arg(long, value_delimiter = ',')]
    pub without: Vec<FaultClass>,
    /// Plant this bug.
    #[arg(long, value_name = "NAME", hide = cfg!(not(planted)))]
    pub plant: Option<Bug>,
}

impl Variation {
    /// Checks that this build supports the variation.
    ///
    /// # Errors
    /// It plants a bug, and this build has none.
    pub fn require_possible(&self) -> Result<(), String> {
        match self.plant {
            Some(plant) if !cfg!(planted) => {
                Err(format!("this build cannot plant {plant}: use sim/planted/cargo instead of cargo"))
            }
            _ => Ok(()),
        }
    }

    /// The same variation, with clients recording a history.
    pub fn with_history(mut self) -> Self {
        self.judge = self.judge.max(Judge::Both);
        self
    }

    /// Whether it asks for tiered storage, or for faults that need it.
    pub fn requires_tiers(&self) -> bool {
        self.tiered.unwrap_or(self.only_tiered || self.with.contains(&FaultClass::Store))
    }

    /// Whether faults of a class may be injected.
    pub fn allows(&self, class: FaultClass) -> bool {
        !self.calm && !self.without.contains(&class)
    }

    /// Whether a large range of seeds must inject faults of a class.
    pub fn expects(&self, class: FaultClass) -> bool {
        let is_told = self.story.is_none_or(|story| story.scenario().classes().any(|told| told == class));
        let is_general = self.kind.is_none() && self.stress.is_none_or(|stress| stress == Stress::None);
        let is_drawn = !class.is_rare() && is_general || self.with.contains(&class);
        is_told && is_drawn && self.allows(class) && self.brokers.is_none_or(|brokers| brokers >= class.brokers_min())
    }
}

/// As on the command line.
impl fmt::Display for Variation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(story) = self.story {
            write!(f, " --story {story}")?;
        }
        if let Some(brokers) = self.brokers {
            write!(f, " --brokers {brokers}")?;
        }
        if let Some(seconds) = self.steady {
            write!(f, " --steady {seconds}")?;
        }
        if self.ageing {
            f.write_str(" --ageing")?;
        }
        if let Some(kind) = self.kind {
            write!(f, " --kind {kind}")?;
        }
        if let Some(stress) = self.stress {
            write!(f, " --stress {stress}")?;
        }
        if self.transactions {
            f.write_str(" --transactions")?;
        }
        if let Some(share_groups) = self.share_groups {
            write!(f, " --share-groups {share_groups}")?;
        }
        if self.only_share_groups {
            f.write_str(" --only-share-groups")?;
        }
        if let Some(tiered) = self.tiered {
            write!(f, " --tiered {tiered}")?;
        }
        if self.only_tiered {
            f.write_str(" --only-tiered")?;
        }
        if let Some(encrypted) = self.encrypted {
            write!(f, " --encrypted {encrypted}")?;
        }
        if let Some(direct_io) = self.direct_io {
            write!(f, " --direct-io {direct_io}")?;
        }
        if let Some(write_ahead) = self.write_ahead {
            write!(f, " --write-ahead {write_ahead}")?;
        }
        if self.calm {
            f.write_str(" --calm")?;
        }
        if self.judge != Judge::default() {
            write!(f, " --judge {}", self.judge)?;
        }
        self.with.iter().try_for_each(|class| write!(f, " --with {class}"))?;
        self.without.iter().try_for_each(|class| write!(f, " --without {class}"))?;
        self.plant.iter().try_for_each(|plant| write!(f, " --plant {plant}"))
    }
}

/// Parses a number of brokers.
///
/// # Errors
/// It is not a number in the supported range.
pub fn parse_brokers(word: &str) -> Result<usize, String> {
    let brokers = word.parse().ok().filter(|brokers| (1..=BROKERS_MAX).contains(brokers));
    brokers.ok_or_else(|| format!("a run has 1 to {BROKERS_MAX} brokers"))
}
