//! What somebody wants to be otherwise than a seed says: to learn what a failure needs, or which faults earn their keep.

use std::fmt;

use super::{Judge, Kind};
use crate::faults::FaultClass;
use crate::plant::Bug;
use crate::scenario::NamedScenario;
use crate::topology::BROKERS_MAX;

/// What is otherwise than the seed says: nothing, by default.
#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
pub struct Variation {
    /// Every world is one of this story.
    #[arg(long, conflicts_with_all = ["brokers", "steady", "calm"])]
    pub story: Option<NamedScenario>,
    /// Every world has so many brokers.
    #[arg(long, value_parser = parse_brokers)]
    pub brokers: Option<usize>,
    /// Every world lasts so many seconds before everything is healed, under a steady load.
    #[arg(long, value_name = "SECONDS")]
    pub steady: Option<u64>,
    /// In every world hours pass, or days.
    #[arg(long, conflicts_with = "steady")]
    pub ageing: bool,
    /// Every world that has enough brokers is of this kind.
    #[arg(long, conflicts_with_all = ["story", "steady", "ageing"])]
    pub kind: Option<Kind>,
    /// Clients write in transactions, in every world without damage. With `--kind` they do so only if this says it.
    #[arg(long, conflicts_with_all = ["story", "steady", "ageing"])]
    pub transactions: bool,
    /// Every world has its topics encrypted on disk, or none has.
    #[arg(long)]
    pub encrypted: Option<bool>,
    /// In every world brokers write small batches ahead, or in none.
    #[arg(long)]
    pub write_ahead: Option<bool>,
    /// Nothing breaks before the end.
    #[arg(long)]
    pub calm: bool,
    /// Who judges the worlds.
    #[arg(long, value_enum, default_value_t)]
    pub judge: Judge,
    /// Faults of these classes strike in every world, as far as it has anything to strike.
    #[arg(long, value_delimiter = ',')]
    pub with: Vec<FaultClass>,
    /// Faults of these classes do not strike.
    #[arg(long, value_delimiter = ',')]
    pub without: Vec<FaultClass>,
    /// This bug is planted.
    #[arg(long, value_name = "NAME", hide = cfg!(not(planted)))]
    pub plant: Option<Bug>,
}

impl Variation {
    /// Whether a build like this one can do that.
    ///
    /// # Errors
    /// It cannot, and which one can.
    pub fn require_possible(&self) -> Result<(), String> {
        match self.plant {
            Some(plant) if !cfg!(planted) => {
                Err(format!("this build cannot plant {plant}: use sim/planted/cargo instead of cargo"))
            }
            _ => Ok(()),
        }
    }

    /// The same, where clients write down what they see.
    pub fn with_history(mut self) -> Self {
        self.judge = self.judge.max(Judge::Both);
        self
    }

    /// Whether faults of a class may strike.
    pub fn allows(&self, class: FaultClass) -> bool {
        !self.calm && !self.without.contains(&class)
    }

    /// Whether many worlds must meet faults of a class.
    pub fn expects(&self, class: FaultClass) -> bool {
        let is_told = self.story.is_none_or(|story| story.scenario().classes().any(|told| told == class));
        let is_drawn = !class.is_rare() && self.kind.is_none() || self.with.contains(&class);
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
        if self.transactions {
            f.write_str(" --transactions")?;
        }
        if let Some(encrypted) = self.encrypted {
            write!(f, " --encrypted {encrypted}")?;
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

/// Reads how many brokers a world has.
///
/// # Errors
/// There is no such world.
pub fn parse_brokers(word: &str) -> Result<usize, String> {
    let brokers = word.parse().ok().filter(|brokers| (1..=BROKERS_MAX).contains(brokers));
    brokers.ok_or_else(|| format!("a run has 1 to {BROKERS_MAX} brokers"))
}
