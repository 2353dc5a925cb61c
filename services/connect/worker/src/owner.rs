//! The users for whom a connector runs.
//!
//! A connector uses the worker's credentials, so the worker asks the brokers what these users may do.
//!
//! Invariants:
//! * A job uses a topic, a group or a subject only after a verdict, and only while that verdict is fresh.
//! * The ownership is in the same record as the configuration, so no configuration runs for another one's users.
//!
//! Deliberately absent: any check for a connector without an owner.

mod checker;
mod gate;
mod scope;
pub(crate) mod share;

use std::fmt;

use highwater_connect_api::Need;
use highwater_security::Principal;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(crate) use self::checker::Checker;
pub(crate) use self::gate::{Gate, Question};
pub use self::scope::Scope;

/// The users whose permissions limit a connector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ownership {
    /// Its creator, or whom an administrator has named.
    pub owner: Principal,
    /// The user who has changed it without the owner's approval, unless that is an administrator. Not every topic is
    /// known at the time of an edit, so the editor's permissions apply while it runs.
    pub editor: Option<Principal>,
    /// Whether its hosts must be in `connect.allowed.hosts`. Records of 0.1.6 lack this until a user changes them.
    pub needs_listed_hosts: bool,
}

/// A permission that a user lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The user.
    pub user: Principal,
    /// The permission.
    pub need: Need,
    /// Whether the user has no permissions because it was deleted.
    pub is_deleted: bool,
}

#[derive(Serialize, Deserialize)]
struct OwnershipRecord {
    owner: UserRecord,
    editor: Option<UserRecord>,
    #[serde(default, rename = "needs-listed-hosts")]
    needs_listed_hosts: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct UserRecord {
    name: String,
    first_administrator: bool,
}

impl Ownership {
    /// That of a configuration which its owner has written.
    pub fn of(owner: Principal) -> Self {
        Self { owner, editor: None, needs_listed_hosts: true }
    }

    /// The text of a denial. If it is the editor's, the text says how to do without that user.
    pub(crate) fn explain(&self, denial: &Denial) -> String {
        if self.editor.as_ref() != Some(&denial.user) {
            return denial.to_string();
        }
        format!(
            "{denial}. That user is the connector's last editor, and needs it until {} saves the configuration \
             unchanged, or an administrator runs `highwater connect transfer`",
            self.owner
        )
    }

    fn users(&self) -> impl Iterator<Item = &Principal> {
        self.editor.iter().chain([&self.owner])
    }
}

impl Serialize for Ownership {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let record = |user: &Principal| UserRecord {
            name: name_of(user).to_owned(),
            first_administrator: user.is_first_administrator(),
        };
        let Self { owner, editor, needs_listed_hosts } = self;
        OwnershipRecord {
            owner: record(owner),
            editor: editor.as_ref().map(record),
            needs_listed_hosts: *needs_listed_hosts,
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Ownership {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let user = |record: UserRecord| Principal::named(&record.name, record.first_administrator);
        let OwnershipRecord { owner, editor, needs_listed_hosts } = OwnershipRecord::deserialize(deserializer)?;
        Ok(Self { owner: user(owner), editor: editor.map(user), needs_listed_hosts })
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_deleted {
            return write!(f, "{} does not exist, so the connector needs a transfer to another user", self.user);
        }
        write!(f, "{} lacks the permission {}", self.user, self.need)
    }
}

fn name_of(user: &Principal) -> &str {
    user.name().expect("owners and editors are users, and not nodes")
}
