//! The permissions of a caller whom the brokers have identified, and of the owners of what it changes.

use std::time::{Duration, Instant};

use highwater_sql_engine::{Access, Authority, Error, Owner, Permission, Result};

use super::Brokers;
use crate::cluster::lock;
use crate::permissions::{self, CheckError, Permissions};

impl Brokers {
    /// Whether the caller has a permission on a topic now.
    pub(super) fn is_granted(&self, access: Access, topic: &str) -> Result<bool> {
        Ok(!self.granted([Permission::Topic(access, topic.to_owned())].into())?.is_empty())
    }
}

impl Authority for Brokers {
    fn caller(&self) -> Owner {
        Owner::of(&self.identity.user.principal)
    }

    fn granted(&self, wanted: Permissions) -> Result<Permissions> {
        if wanted.is_empty() {
            return Ok(wanted);
        }
        match self.with_session(async |session| Ok(permissions::granted(session, None, &wanted).await))? {
            Err(CheckError::Unauthenticated(why)) => Err(Error::unauthenticated(why)),
            outcome => outcome.map_err(Error::new),
        }
    }

    fn granted_to(&self, user: &Owner, wanted: Permissions) -> Result<Permissions> {
        self.as_server().with_session(async |session| permissions::granted_to(session, user, wanted).await)
    }

    fn can_check_owners(&self) -> Result<bool> {
        self.as_server().with_session(permissions::can_check_owners)
    }

    fn topics_named(&self, name: &str, age_max: Duration) -> Result<Vec<String>> {
        let cached = lock(&self.context.topic_names).clone().filter(|(listed_at, _)| listed_at.elapsed() < age_max);
        let (_, names) = match cached {
            Some(listing) => listing,
            None => {
                let listing = (Instant::now(), super::topics::describe(self.as_server(), None)?.into_keys().collect());
                lock(&self.context.topic_names).insert(listing).clone()
            }
        };
        Ok(names.iter().filter(|topic| topic.eq_ignore_ascii_case(name)).cloned().collect())
    }

    fn may_describe(&self, topic: &str) -> Result<bool> {
        match self.authorize_lately(topic, Access::Describe) {
            Err(error) if error.is_denial() => Ok(false),
            outcome => outcome.map(|()| true),
        }
    }
}
