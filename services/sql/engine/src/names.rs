//! Keeps one user's declaration from changing what another's name means.
//!
//! A source hides a topic of its name, and both dialects also find a name in another case. Only a user who may write
//! that topic, or who manages the name, is *entitled* to hide it from others.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_sql_syntax::{Error, Result, fail};
use highwater_streams_engine::is_topic_name;

use crate::access::Rule;
use crate::{Access, Authority, Catalog, Permission, Platform, Source};

/// Every lookup needs the topics' names, so they are reused for this long. The usual spellings are always checked.
const LISTING_AGE_MAX: Duration = Duration::from_secs(1);

impl Catalog {
    /// Fails if a new source over `topic` would take its name from something else that is not the caller's. Returns a
    /// warning if it has the name of its own topic, and hides that only from the caller.
    pub(crate) fn check_name(&self, platform: &dyn Platform, name: &str, topic: &str) -> Result<Option<String>> {
        let Some(authority) = platform.authority() else { return Ok(None) };
        let folded = name.to_lowercase();
        for other in self.sources.values().filter(|other| other.name.to_lowercase() == folded) {
            Rule::manage(other.owner.as_ref(), &other.name)
                .or(Access::Write, &other.topic)
                .require(platform, &other.name)?;
            if other.owner.is_none() {
                platform.authorize(&other.topic, Access::Read)?;
            }
        }

        let mut warning = None;
        for hidden in authority.topics_named(name, Duration::ZERO)? {
            if !authority.granted(entitlements(name, Access::Write, &hidden))?.is_empty() {
                continue;
            }
            let write = Permission::Topic(Access::Write, hidden.clone());
            if hidden != topic {
                let remedy = write.denial();
                return Err(Error::denied(format_args!("{name} is the name of a topic: choose another, or {remedy}")));
            }
            warning = Some(format!(
                "in a SELECT of other users, {name} still means the topic, since you lack {write}; to share the \
                 declaration, give it another name"
            ));
        }
        Ok(warning)
    }
}

impl Source {
    /// Whether its name means its own topic to the caller, without its owner's columns.
    ///
    /// # Errors
    /// The name is ambiguous, since another topic has got it too; or the brokers do not respond.
    pub fn yields_to_topic(&self, platform: &dyn Platform) -> Result<bool> {
        let Some((owner, authority)) = self.owner.as_ref().zip(platform.authority()) else { return Ok(false) };
        if *owner == authority.caller() || owner.is_first_administrator {
            return Ok(false);
        }
        // Those from before this rule are in use, and are disputed only if their owners may not even know the topic.
        let needed = if self.has_checked_name { Access::Write } else { Access::Describe };

        let mut yields = false;
        for topic in self.namesakes(platform, authority)? {
            if !authority.granted_to(owner, entitlements(&self.name, needed, &topic))?.is_empty() {
                continue;
            }
            if topic != self.topic {
                fail!(
                    "{} is ambiguous: it is both the topic {topic} and a {} of {owner}. Drop or transfer that, or \
                     declare the topic that you mean under another name",
                    self.name,
                    self.kind.noun()
                );
            }
            yields = self.has_checked_name;
        }
        Ok(yields)
    }

    /// The topics of its name, in any case, that the caller may describe.
    fn namesakes(&self, platform: &dyn Platform, authority: &dyn Authority) -> Result<Vec<String>> {
        let mut candidates = BTreeSet::from([self.name.clone(), self.name.to_lowercase()]);
        candidates.extend(authority.topics_named(&self.name, LISTING_AGE_MAX)?);

        let mut found = Vec::new();
        for topic in candidates.into_iter().filter(|topic| is_topic_name(topic)) {
            if authority.may_describe(&topic)?
                && (topic == self.topic || platform.topics(Some(&topic))?.contains_key(&topic))
            {
                found.push(topic);
            }
        }
        Ok(found)
    }
}

/// Each of these lets a source called `name` hide a topic.
fn entitlements(name: &str, access: Access, topic: &str) -> BTreeSet<Permission> {
    [Permission::Topic(access, topic.to_owned()), Permission::Manage(name.to_owned()), Permission::Administer].into()
}
