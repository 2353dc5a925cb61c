//! The text form of a scheduled fault: `1.25s broker-2 Kill down=300ms again=1`.
//!
//! It round-trips to the nanosecond, so a case replays exactly. Faults that no run can inject are rejected.

use std::fmt::{self, Debug, Display};
use std::time::Duration;

use super::degradation::{Degradation, Measure};
use super::{Copied, Death, Directory, Fault, Rot, ScheduledFault, StoreFault, Target, Trigger, WalDamage};
use crate::clock::SimTime;
use crate::disk::Hang;
use crate::topology::{BROKERS_MAX, LinkSet, Node, Nodes};

/// How long anything lasts at most.
const LASTING_MAX: Duration = Duration::from_secs(1000 * 3600);

/// The largest clock step. A broker whose clock is further off rejects its clients' timestamps.
const CLOCK_STEP_MAX: Duration = Duration::from_secs(3600);

/// How many times slower anything gets at most, and how often a broker dies again.
const TIMES_MAX: u32 = 1000;
const AGAIN_MAX: u8 = 20;

const PER_MILLE: &str = "a number from 0 to 1000";
const TIMES: &str = "a number from 1 to 1000";
const DURATION: &str = "a duration such as 300ms or 1.5s";
const NODES: &str = "a list of nodes such as b1,c3: broker 1 and client 3";

impl ScheduledFault {
    /// Reads a line.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(line: &str) -> Result<Self, String> {
        let mut words = line.split_whitespace();
        let mut next = |what: &str| words.next().ok_or_else(|| format!("{what} is missing"));
        let at = next("the time")?;
        let at = parse_duration(at).ok_or_else(|| format!("`{at}` is not {DURATION}"))?;
        let target = next("the target")?;
        let name = next("the fault")?;
        let mut fields = Fields(words.collect());
        let fault = Fault::parse(name, &mut fields)?;
        fields.end()?;
        let target = match (fault.is_of_network(), target) {
            (true, "network") => Target::Broker(0),
            (true, _) => return Err(format!("{name} applies to the `network`, not to `{target}`")),
            (false, _) => Target::parse(target)?,
        };
        Ok(Self { at: SimTime(0) + at, target, fault })
    }
}

impl Display for ScheduledFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.at.since(SimTime(0));
        match self.fault.is_of_network() {
            true => write!(f, "{at:?} network {}", self.fault),
            false => write!(f, "{at:?} {} {}", self.target, self.fault),
        }
    }
}

impl Target {
    fn parse(word: &str) -> Result<Self, String> {
        let broker = |number: &str| number.parse().ok().filter(|number| (1..=BROKERS_MAX).contains(number));
        let leader = |place: &str| {
            let (topic, partition) = place.split_once('/')?;
            Some(Self::LeaderOf(topic.parse().ok()?, partition.parse().ok()?))
        };
        let found = match word.split_once('-') {
            None if word == "everybody" => Some(Self::Everybody),
            Some(("broker", number)) => broker(number).map(|number| Self::Broker(number - 1)),
            Some(("next", what)) => {
                Trigger::ALL.into_iter().find(|trigger| what == format!("that-{trigger}")).map(Self::Next)
            }
            Some(("leader", "of-schemas")) => Some(Self::LeaderOfSchemas),
            Some(("leader", place)) => place.strip_prefix("of-topic-").and_then(leader),
            _ => None,
        };
        found.ok_or_else(|| {
            format!("`{word}` is not broker-1, leader-of-topic-0/1, next-that-Leads, everybody or network")
        })
    }
}

impl Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(index) => write!(f, "broker-{}", index + 1),
            Self::LeaderOf(topic, partition) => write!(f, "leader-of-topic-{topic}/{partition}"),
            Self::LeaderOfSchemas => f.write_str("leader-of-schemas"),
            Self::Next(trigger) => write!(f, "next-that-{trigger}"),
            Self::Everybody => f.write_str("everybody"),
        }
    }
}

impl Fault {
    fn parse(name: &str, fields: &mut Fields<'_>) -> Result<Self, String> {
        Ok(match name {
            "Kill" => fields.death(Death::Kill)?,
            "PowerLoss" => fields.death(Death::PowerLoss)?,
            "Stop" => fields.death(Death::Stop)?,
            "Wipe" => fields.death(Death::Wipe)?,
            "Stall" => Self::Stall(fields.lasting()?),
            "Resets" => Self::Resets,
            "Apart" => Self::Apart(fields.lasting()?),
            "Partition" => Self::Partition(fields.links()?, fields.lasting()?),
            "PartialPartition" => Self::PartialPartition(fields.links()?, fields.lasting()?),
            "Isolation" => {
                let (hears, is_heard) = (fields.mark("hears"), fields.mark("is-heard"));
                Self::Isolation { hears, is_heard, lasting: fields.lasting()? }
            }
            "SlowLinks" => Self::SlowLinks(fields.links()?, fields.times()?, fields.lasting()?),
            "ClockStep" => Self::ClockStep(fields.value("by", "a step such as -300ms, an hour at most", parse_step)?),
            "ClockLeap" => {
                let late = fields.value("late", DURATION, parse_duration)?;
                Self::ClockLeap(-(late.as_millis() as i64), fields.lasting()?)
            }
            "HungDisk" => {
                Self::HungDisk(fields.one_of("calls", &[Hang::Syncs, Hang::Changes, Hang::All])?, fields.lasting()?)
            }
            "Rot" => Self::Rot(fields.one_of("of", &[Rot::Batches, Rot::Derived, Rot::Marks, Rot::Metadata])?),
            "Wal" => {
                let all = [WalDamage::EarlierWrite, WalDamage::LastWrite, WalDamage::FlushedWrite, WalDamage::File];
                Self::Wal(fields.one_of("damage", &all)?)
            }
            "LostDirectory" => {
                let all = [Directory::Partition, Directory::Metadata, Directory::RecoveryPoints];
                Self::LostDirectory(fields.one_of("of", &all)?)
            }
            "OldCopy" => Self::OldCopy(fields.one_of("of", &[Copied::Disk, Copied::Partition])?, fields.lasting()?),
            "NewAddress" => Self::NewAddress {
                down: fields.value("down", DURATION, parse_duration)?,
                is_reused: fields.mark("reused"),
            },
            "Store" => {
                let what = fields.one_of("fault", &StoreFault::ALL)?;
                Self::Store(what, fields.amount(Measure::PerMille)? as u32, fields.lasting()?)
            }
            _ => match Degradation::ALL.iter().find(|what| format!("{what:?}") == name) {
                Some(what) => Self::Degraded(*what, fields.amount(what.row().measure)?, fields.lasting()?),
                None => return Err(format!("there is no fault `{name}`")),
            },
        })
    }
}

impl Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Death { death, down, again, is_silent } => {
                write!(f, "{death:?} down={down:?}")?;
                if *again > 0 {
                    write!(f, " again={again}")?;
                }
                f.write_str(if *is_silent { " silent" } else { "" })
            }
            Self::Stall(lasting) => write!(f, "Stall lasting={lasting:?}"),
            Self::Degraded(what, amount, lasting) => {
                write!(f, "{what:?} {}={amount} lasting={lasting:?}", what.row().measure.key())
            }
            Self::Store(what, per_mille, lasting) => {
                write!(f, "Store fault={what:?} per-mille={per_mille} lasting={lasting:?}")
            }
            Self::Resets => f.write_str("Resets"),
            Self::Apart(lasting) => write!(f, "Apart lasting={lasting:?}"),
            Self::Partition(links, lasting) => write!(f, "Partition {links} lasting={lasting:?}"),
            Self::PartialPartition(links, lasting) => write!(f, "PartialPartition {links} lasting={lasting:?}"),
            Self::Isolation { hears, is_heard, lasting } => {
                let (hears, is_heard) = (if *hears { "hears " } else { "" }, if *is_heard { "is-heard " } else { "" });
                write!(f, "Isolation {hears}{is_heard}lasting={lasting:?}")
            }
            Self::SlowLinks(links, times, lasting) => write!(f, "SlowLinks {links} times={times} lasting={lasting:?}"),
            Self::ClockStep(by) => write!(f, "ClockStep by={by}ms"),
            Self::ClockLeap(by, lasting) => {
                write!(f, "ClockLeap late={:?} lasting={lasting:?}", Duration::from_millis(by.unsigned_abs()))
            }
            Self::HungDisk(hang, lasting) => write!(f, "HungDisk calls={hang:?} lasting={lasting:?}"),
            Self::Rot(rot) => write!(f, "Rot of={rot:?}"),
            Self::Wal(damage) => write!(f, "Wal damage={damage:?}"),
            Self::LostDirectory(directory) => write!(f, "LostDirectory of={directory:?}"),
            Self::OldCopy(copied, lasting) => write!(f, "OldCopy of={copied:?} lasting={lasting:?}"),
            Self::NewAddress { down, is_reused } => {
                write!(f, "NewAddress down={down:?}{}", if *is_reused { " reused" } else { "" })
            }
        }
    }
}

impl Display for LinkSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "from={} to={}{}", self.from, self.to, if self.both_ways { " both-ways" } else { "" })
    }
}

impl Display for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.iter().map(|node| match node {
            Node::Broker(index) => format!("b{}", index + 1),
            Node::Client(number) => format!("c{number}"),
        });
        f.write_str(&names.collect::<Vec<_>>().join(","))
    }
}

impl Measure {
    fn key(self) -> &'static str {
        match self {
            Self::PerMille => "per-mille",
            Self::Times => "times",
            Self::Rate => "rate",
            Self::Room => "room",
            Self::Count => "count",
        }
    }
}

/// The arguments of a fault: `key=value`, or a bare flag.
struct Fields<'a>(Vec<&'a str>);

impl Fields<'_> {
    fn value<T>(&mut self, key: &str, expected: &str, read: impl Fn(&str) -> Option<T>) -> Result<T, String> {
        let value_of = |word: &str| word.strip_prefix(key)?.strip_prefix('=').map(str::to_owned);
        let found = self.0.iter().enumerate().find_map(|(at, word)| Some((at, value_of(word)?)));
        let (at, value) = found.ok_or_else(|| format!("`{key}=` is missing, {expected}"))?;
        self.0.remove(at);
        read(&value).ok_or_else(|| format!("`{key}={value}` is not {expected}"))
    }

    fn mark(&mut self, name: &str) -> bool {
        let found = self.0.iter().position(|word| *word == name);
        found.map(|at| self.0.remove(at)).is_some()
    }

    fn end(&self) -> Result<(), String> {
        self.0.first().map_or(Ok(()), |word| Err(format!("unexpected `{word}`")))
    }

    fn one_of<T: Copy + Debug>(&mut self, key: &str, all: &[T]) -> Result<T, String> {
        let expected = format!("one of {all:?}");
        self.value(key, &expected, |word| all.iter().copied().find(|one| format!("{one:?}") == word))
    }

    fn lasting(&mut self) -> Result<Duration, String> {
        self.value("lasting", DURATION, parse_duration)
    }

    fn amount(&mut self, measure: Measure) -> Result<u64, String> {
        let key = measure.key();
        match measure {
            Measure::PerMille => self.value(key, PER_MILLE, |word| word.parse().ok().filter(|often| *often <= 1000)),
            Measure::Times => self.times().map(u64::from),
            Measure::Rate => self
                .value(key, "a rate in bytes per second, above 0", |word| word.parse().ok().filter(|rate| *rate > 0)),
            Measure::Count => {
                self.value(key, TIMES, |word| word.parse().ok().filter(|count| (1..=1000).contains(count)))
            }
            Measure::Room => self.value(key, "a number of bytes", |word| word.parse().ok()),
        }
    }

    fn times(&mut self) -> Result<u32, String> {
        self.value("times", TIMES, |word| word.parse().ok().filter(|times| (1..=TIMES_MAX).contains(times)))
    }

    fn death(&mut self, death: Death) -> Result<Fault, String> {
        let down = self.value("down", DURATION, parse_duration)?;
        let is_told = self.0.iter().any(|word| word.starts_with("again"));
        let times = |word: &str| word.parse().ok().filter(|again| *again <= AGAIN_MAX);
        let again = if is_told { self.value("again", "a number up to 20", times)? } else { 0 };
        Ok(Fault::Death { death, down, again, is_silent: self.mark("silent") })
    }

    fn links(&mut self) -> Result<LinkSet, String> {
        let (from, to) = (self.value("from", NODES, parse_nodes)?, self.value("to", NODES, parse_nodes)?);
        Ok(LinkSet { from, to, both_ways: self.mark("both-ways") })
    }
}

fn parse_nodes(list: &str) -> Option<Nodes> {
    let node = |name: &str| match (name.get(..1)?, name.get(1..)?.parse::<usize>().ok()?) {
        ("b", number) if (1..=BROKERS_MAX).contains(&number) => Some(Node::Broker(number - 1)),
        ("c", number) => Some(Node::Client(number)).filter(|node| Nodes::of([*node]).contains(*node)),
        _ => None,
    };
    list.split(',').map(node).collect::<Option<Vec<_>>>().map(Nodes::of)
}

fn parse_step(word: &str) -> Option<i64> {
    let (sign, size) = word.strip_prefix('-').map_or((1, word), |size| (-1, size));
    let size = parse_duration(size).filter(|size| *size <= CLOCK_STEP_MAX)?;
    Some(sign * size.as_millis() as i64)
}

/// Reads a duration as [`Debug`] writes it.
pub fn parse_duration(word: &str) -> Option<Duration> {
    let unit_at = word.find(|letter: char| !letter.is_ascii_digit() && letter != '.')?;
    let (number, unit) = word.split_at(unit_at);
    let unit: u64 = match unit {
        "ns" => 1,
        "µs" | "us" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        _ => return None,
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    // Digits behind the point count in units of their own, which must be whole nanoseconds.
    let scale = 10_u64.checked_pow(fraction.len() as u32)?;
    let fraction = fraction.parse::<u64>().ok()?.checked_mul(unit)?;
    let nanos = whole.parse::<u64>().ok()?.checked_mul(unit)?.checked_add(fraction / scale)?;
    let duration = Duration::from_nanos(nanos);
    (fraction % scale == 0 && duration <= LASTING_MAX).then_some(duration)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{FaultClass, draw_schedule};

    #[test]
    fn whatever_is_drawn_reads_back_as_it_was() {
        let mut classes = std::collections::BTreeSet::new();
        for seed in 0..300 {
            let times = (SimTime(300_000_000), SimTime(14_000_000_000));
            for scheduled in draw_schedule(seed, &FaultClass::ALL, (5, 12), times, Duration::from_secs(6)) {
                let line = scheduled.to_string();
                let read = ScheduledFault::parse(&line).unwrap_or_else(|error| panic!("{line}: {error}"));
                let target = if scheduled.fault.is_of_network() { Target::Broker(0) } else { scheduled.target };
                assert_eq!(read, ScheduledFault { target, ..scheduled }, "{line}");
                classes.insert(scheduled.class());
            }
        }
        assert_eq!(classes.len(), FaultClass::ALL.len(), "only {classes:?}");
    }

    #[test]
    fn hand_written_faults_read_back_too() {
        for line in [
            "1.5s leader-of-topic-0/1 Isolation hears lasting=2.5s",
            "300ms everybody PowerLoss down=200ms again=2 silent",
            "2s broker-3 Wal damage=File",
            "1s everybody Store fault=LateEffect per-mille=400 lasting=2s",
            "12.000000001s network SlowLinks from=b1,c11 to=b2,b8 both-ways times=3 lasting=1µs",
        ] {
            assert_eq!(ScheduledFault::parse(line).map(|scheduled| scheduled.to_string()), Ok(line.to_owned()));
        }
    }

    #[test]
    fn an_impossible_fault_is_rejected_with_the_reason() {
        for (line, reason) in [
            ("", "the time is missing"),
            ("soon broker-1 Resets", "`soon` is not a duration such as 300ms or 1.5s"),
            (
                "1s broker-0 Resets",
                "`broker-0` is not broker-1, leader-of-topic-0/1, next-that-Leads, everybody or network",
            ),
            ("1s broker-1 Fire", "there is no fault `Fire`"),
            ("1s broker-1 Kill", "`down=` is missing, a duration such as 300ms or 1.5s"),
            ("1s broker-1 Kill down=1s loud", "unexpected `loud`"),
            ("1s broker-1 Kill down=1.0000000001s", "`down=1.0000000001s` is not a duration such as 300ms or 1.5s"),
            ("1s broker-1 SlowSync times=0 lasting=1s", "`times=0` is not a number from 1 to 1000"),
            ("1s broker-1 SlowNetwork times=2 lasting=1s", "SlowNetwork applies to the `network`, not to `broker-1`"),
            (
                "1s network Partition from=b10 to=b1 lasting=1s",
                "`from=b10` is not a list of nodes such as b1,c3: broker 1 and client 3",
            ),
            ("1s broker-1 HungDisk calls=None lasting=1s", "`calls=None` is not one of [Syncs, Changes, All]"),
        ] {
            assert_eq!(
                ScheduledFault::parse(line).map(|scheduled| scheduled.to_string()),
                Err(reason.to_owned()),
                "{line}"
            );
        }
    }
}
