//! Keeps one user's declaration from changing what another's name means.
//!
//! A source hides a topic of its name, and both dialects also find a name in another case.

use std::collections::BTreeSet;

use highwater_sql_syntax::{Error, Result};
use highwater_streams_engine::is_topic_name;

use crate::access::Rule;
use crate::{Access, Catalog, Permission, Platform, Source};

impl Catalog {
    /// Fails if a new source over `topic` would take its name from something that the caller may not write.
    pub(crate) fn check_name_is_free(&self, platform: &dyn Platform, name: &str, topic: &str) -> Result<()> {
        let Some(authority) = platform.authority() else { return Ok(()) };
        let folded = name.to_lowercase();
        let mut hidden = authority.all_topics()?;
        hidden.retain(|other| other != topic && other.to_lowercase() == folded);

        for other in self.sources.values().filter(|other| other.name.to_lowercase() == folded) {
            match &other.owner {
                Some(owner) => Rule::manage(Some(owner), &other.name)
                    .or(Access::Write, &other.topic)
                    .require(platform, &other.name)?,
                None => platform.authorize(&other.topic, Access::Read)?,
            }
        }

        for other in hidden {
            let write = Permission::Topic(Access::Write, other);
            if authority.granted([write.clone(), Permission::Administer].into())?.is_empty() {
                let remedy = write.denial();
                return Err(Error::denied(format_args!("{name} is the name of a topic: choose another, or {remedy}")));
            }
        }
        Ok(())
    }
}

impl Source {
    /// Whether the caller means a topic by this source's name: one of which the source's owner may not even know. The
    /// topic may be newer than the source.
    ///
    /// # Errors
    /// The brokers do not respond.
    pub fn yields_to_topic(&self, platform: &dyn Platform) -> Result<bool> {
        let Some((owner, authority)) = self.owner.as_ref().zip(platform.authority()) else { return Ok(false) };
        if *owner == authority.caller() {
            return Ok(false);
        }

        let spellings = BTreeSet::from([self.name.clone(), self.name.to_lowercase()]);
        for topic in spellings.into_iter().filter(|topic| *topic != self.topic && is_topic_name(topic)) {
            if authority.may_describe(&topic)?
                && platform.topics(Some(&topic))?.contains_key(&topic)
                && authority.granted_to(owner, [Permission::Topic(Access::Describe, topic)].into())?.is_empty()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
