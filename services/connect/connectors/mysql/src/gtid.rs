//! Global transaction ids, which name a transaction on every server that has replicated it.

use std::collections::BTreeMap;
use std::fmt;

use highwater_connect_api::{Error, Result};
use mysql_async::Sid;
use serde::{Deserialize, Serialize};

use crate::connection::malformed;

/// The transactions that have been read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct GtidSet {
    /// MySQL: for each source, the first and last numbers of sorted intervals that do not touch.
    sources: BTreeMap<Source, Vec<(u64, u64)>>,
    /// MariaDB: for each domain, the server and the sequence number of its last transaction.
    domains: BTreeMap<u32, (u32, u64)>,
}

#[derive(Clone, Debug)]
pub enum Gtid {
    MySql { source: Source, number: u64 },
    MariaDb { domain: u32, server: u32, sequence: u64 },
}

/// A MySQL server's UUID, with a tag that is usually empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    pub uuid: uuid::Uuid,
    pub tag: String,
}

impl GtidSet {
    pub fn is_empty(&self) -> bool {
        self.sources.is_empty() && self.domains.is_empty()
    }

    pub fn contains(&self, gtid: &Gtid) -> bool {
        match gtid {
            Gtid::MySql { source, number } => {
                let mut intervals = self.sources.get(source).into_iter().flatten();
                intervals.any(|(first, last)| (first..=last).contains(&number))
            }
            Gtid::MariaDb { domain, sequence, .. } => {
                self.domains.get(domain).is_some_and(|(_, last)| sequence <= last)
            }
        }
    }

    /// Whether this set has a transaction that `other` lacks, apart from the domains that MariaDB may have deleted.
    pub fn is_ahead_of(&self, other: &Self) -> bool {
        let is_source_ahead = self.sources.iter().any(|(source, intervals)| {
            intervals.iter().any(|(_, last)| !other.contains(&Gtid::MySql { source: source.clone(), number: *last }))
        });
        let is_domain_ahead = self.domains.iter().any(|(domain, (_, sequence))| {
            other.domains.get(domain).map_or(other.domains.is_empty(), |(_, last)| sequence > last)
        });
        is_source_ahead || is_domain_ahead
    }

    pub fn add(&mut self, gtid: Gtid) {
        match gtid {
            Gtid::MySql { source, number } => self.add_interval(source, number, number),
            Gtid::MariaDb { domain, server, sequence } => {
                self.domains.insert(domain, (server, sequence));
            }
        }
    }

    /// The set in the form of MySQL's request for the binlog.
    pub fn sids(&self) -> Result<Vec<Sid<'static>>> {
        self.items().map(|item| item.parse().map_err(malformed)).collect()
    }

    fn items(&self) -> impl Iterator<Item = String> {
        let sources = self.sources.iter().map(|(source, intervals)| {
            let intervals: Vec<_> = intervals.iter().map(|(first, last)| format!("{first}-{last}")).collect();
            format!("{source}:{}", intervals.join(":"))
        });
        sources.chain(self.domains.iter().map(|(domain, (server, sequence))| format!("{domain}-{server}-{sequence}")))
    }

    fn add_interval(&mut self, source: Source, first: u64, last: u64) {
        let intervals = self.sources.entry(source).or_default();
        let start = intervals.partition_point(|interval| interval.1.saturating_add(1) < first);
        let end = intervals.partition_point(|interval| interval.0 <= last.saturating_add(1));

        let touching = intervals.drain(start..end);
        let merged = touching.fold((first, last), |merged, other| (merged.0.min(other.0), merged.1.max(other.1)));
        intervals.insert(start, merged);
    }

    /// Adds `UUID:1-5:TAG:7` or `DOMAIN-SERVER-SEQUENCE`.
    fn add_item(&mut self, item: &str) -> Option<()> {
        let Some((uuid, parts)) = item.split_once(':') else {
            let (domain, rest) = item.split_once('-')?;
            let (server, sequence) = rest.split_once('-')?;
            let added = (server.parse().ok()?, sequence.parse().ok()?);

            // Debezium lists a domain once for each server that has written to it.
            let latest = self.domains.entry(domain.parse().ok()?).or_insert(added);
            if added.1 > latest.1 {
                *latest = added;
            }
            return Some(());
        };

        let mut source = Source { uuid: uuid.parse().ok()?, tag: String::new() };
        for part in parts.split(':') {
            if part.starts_with(|initial: char| initial.is_ascii_alphabetic() || initial == '_') {
                part.clone_into(&mut source.tag);
                continue;
            }

            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let first = first.parse().ok()?;
            let last = last.parse().ok().filter(|last| (first..u64::MAX).contains(last))?;
            self.add_interval(source.clone(), first, last);
        }
        Some(())
    }
}

impl TryFrom<String> for GtidSet {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        let mut set = Self::default();
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            set.add_item(item).ok_or_else(|| Error::config(format_args!("{item} is not a set of GTIDs")))?;
        }
        Ok(set)
    }
}

impl From<GtidSet> for String {
    fn from(set: GtidSet) -> Self {
        set.to_string()
    }
}

impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.items().collect::<Vec<_>>().join(","))
    }
}

impl fmt::Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MySql { source, number } => write!(f, "{source}:{number}"),
            Self::MariaDb { domain, server, sequence } => write!(f, "{domain}-{server}-{sequence}"),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.tag.is_empty() { write!(f, "{}", self.uuid) } else { write!(f, "{}:{}", self.uuid, self.tag) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(input: &str, expected: Option<&str>) {
        let expand = |text: &str| text.replace('U', "00000000-1111-2222-3333-444444444444");
        assert_eq!(GtidSet::try_from(expand(input)).ok().map(String::from), expected.map(expand), "{input}");
    }

    #[test]
    fn sets_are_normalized() {
        check("", Some(""));
        check("U:7:1-3:5,\nU:4", Some("U:1-5:7-7"));
        check("U:2:4:1-9:batch:3", Some("U:1-9,U:batch:3-3"));
        check("1-5-2,0-2-9,0-1-7", Some("0-2-9,1-5-2"));
    }

    #[test]
    fn malformed_sets_are_rejected() {
        for input in ["U", "U:", "U:5-1", "U:1-18446744073709551615", "x:1", "0-1", "0-1-'"] {
            check(input, None);
        }
    }
}
