//! The permissions of a caller whom the brokers have identified, and of the owners of what it changes.

use highwater_sql_engine::{Access, Authority, Error, Owner, Permission, Result};

use super::Brokers;
use crate::permissions::{self, Permissions};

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
        self.with_session(async |session| permissions::granted(session, None, &wanted).await.map_err(Error::new))
    }

    fn granted_to(&self, user: &Owner, wanted: Permissions) -> Result<Permissions> {
        self.as_server().with_session(async |session| permissions::granted_to(session, user, wanted).await)
    }

    fn may_describe(&self, topic: &str) -> Result<bool> {
        match self.authorize_lately(topic, Access::Describe) {
            Err(error) if error.is_denial() => Ok(false),
            outcome => outcome.map(|()| true),
        }
    }
}
