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

/// What the name of a new source does to the topics of that name.
#[derive(Default)]
pub(crate) struct CheckedName {
    /// See [`Source::hidden_topics`].
    pub hidden_topics: Vec<String>,
    /// Set if it has the name of its own topic, and hides that only from the caller.
    pub warning: Option<String>,
}

impl Catalog {
    /// Fails if a new source over `topic` would take its name from something else that is not the caller's. Returns
    /// `None` if callers are not identified.
    pub(crate) fn check_name(&self, platform: &dyn Platform, name: &str, topic: &str) -> Result<Option<CheckedName>> {
        let Some(authority) = platform.authority() else { return Ok(None) };
        for other in self.sources_named(name) {
            Rule::manage(other.owner.as_ref(), &other.name)
                .or(Access::Write, &other.topic)
                .require(platform, &other.name)?;
            if other.owner.is_none() {
                platform.authorize(&other.topic, Access::Write)?;
            }
        }

        let mut namesakes = BTreeSet::from_iter(authority.topics_named(name, Duration::ZERO)?);
        // The statement may be about to create it.
        namesakes.extend(topic.eq_ignore_ascii_case(name).then(|| topic.to_owned()));

        let mut checked = CheckedName::default();
        for hidden in namesakes {
            if !authority.granted(entitlements(name, Access::Write, &hidden))?.is_empty() {
                checked.hidden_topics.push(hidden);
                continue;
            }
            let write = Permission::Topic(Access::Write, hidden.clone());
            if hidden != topic {
                let remedy = write.denial();
                return Err(Error::denied(format_args!("{name} is the name of a topic: choose another, or {remedy}")));
            }
            checked.warning = Some(format!(
                "in a SELECT of other users, {name} still means the topic, since you lack {write}; to share the \
                 declaration, give it another name"
            ));
        }
        Ok(Some(checked))
    }

    /// A warning if a source from before version 0.1.6 shares its name with something else that the caller can see.
    /// Programs rely on such a name, so it keeps its meaning.
    ///
    /// # Errors
    /// The brokers do not respond.
    pub fn name_warning(&self, platform: &dyn Platform, source: &Source) -> Result<Option<String>> {
        let Some(authority) = platform.authority() else { return Ok(None) };
        if source.hidden_topics.is_some() || source.is_inferred() || source.owner == Some(authority.caller()) {
            return Ok(None);
        }

        let mut others = Vec::new();
        for topic in source.namesakes(platform, authority)? {
            if topic != source.topic && !source.is_owner_entitled(authority, &topic)? {
                others.push(topic);
            }
        }
        for twin in self.sources_named(&source.name) {
            if twin.topic != source.topic && authority.may_describe(&twin.topic)? {
                others.push(twin.topic.clone());
            }
        }
        Ok(others.first().map(|other| {
            let Source { name, topic, .. } = source;
            format!("{name} reads the topic {topic}, although its name can also mean {other}; give it another name")
        }))
    }

    /// The sources of a name, in any case.
    fn sources_named(&self, name: &str) -> impl Iterator<Item = &Source> {
        let folded = name.to_lowercase();
        self.sources.values().map(AsRef::as_ref).filter(move |source| source.name.to_lowercase() == folded)
    }
}

impl Source {
    /// Whether its name means a topic to the caller, without its owner's columns.
    ///
    /// # Errors
    /// The name is ambiguous, since another topic has got it too; or the brokers do not respond.
    pub fn yields_to_topic(&self, platform: &dyn Platform) -> Result<bool> {
        let Some(authority) = platform.authority() else { return Ok(false) };
        let Some(owner) = &self.owner else {
            return Ok(!authority.may_describe(&self.topic)? && !self.namesakes(platform, authority)?.is_empty());
        };
        if *owner == authority.caller() || owner.is_first_administrator {
            return Ok(false);
        }

        let mut yields = false;
        for topic in self.namesakes(platform, authority)? {
            let is_hidden = match &self.hidden_topics {
                // The name keeps its meaning when its owner leaves.
                Some(hidden) => hidden.contains(&topic) || self.is_owner_entitled(authority, &topic)?,
                // An older source is in use, and is disputed only if its owner may not even know the topic.
                None => {
                    topic == self.topic
                        || !authority.granted_to(owner, entitlements(&self.name, Access::Describe, &topic))?.is_empty()
                }
            };
            if !is_hidden && topic != self.topic {
                fail!(
                    "{} is ambiguous: it is both the topic {topic} and a {} of {owner}. Drop that, or declare the \
                     topic that you mean under another name",
                    self.name,
                    self.kind.noun()
                );
            }
            yields |= !is_hidden;
        }
        Ok(yields)
    }

    /// Whether its owner is known to be entitled to hide a topic now.
    fn is_owner_entitled(&self, authority: &dyn Authority, topic: &str) -> Result<bool> {
        let Some(owner) = &self.owner else { return Ok(false) };
        Ok(authority.can_check_owners()?
            && !authority.granted_to(owner, entitlements(&self.name, Access::Write, topic))?.is_empty())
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
