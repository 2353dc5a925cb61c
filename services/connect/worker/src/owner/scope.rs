//! Which of the worker's files and secrets a configuration may name.
//!
//! Invariant: whatever two users are called, no file and no variable is in the scope of both.

use highwater_connect_api::Access;
use highwater_http::percent;

/// The folder, in each allowed folder, that has one folder for each owner.
const OWNERS_FOLDER: &str = "owners";

/// Which of the worker's files and secrets a configuration may name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Any, since it is from the operator's own files.
    Operator,
    /// All that the worker allows over REST. It has no owner, or its owner is an administrator.
    Shared,
    /// The part of these that belongs to the user of this name.
    Owner(String),
    /// None, since it has an editor besides its owner, and neither may get at the other's.
    Nothing,
}

impl Scope {
    /// Whether the configuration is that of a user who is no administrator.
    pub fn is_confined(&self) -> bool {
        matches!(self, Self::Owner(_) | Self::Nothing)
    }

    /// The part of `access` that is in this scope.
    pub fn narrow(&self, access: Access) -> Access {
        let folders = match self {
            Self::Operator | Self::Shared => return access,
            // The owner's folder is not resolved, so a link in its place allows nothing.
            Self::Owner(name) if !name.is_empty() => {
                let roots = access.folders.iter().flatten();
                roots.map(|root| root.join(OWNERS_FOLDER).join(percent::encode(name))).collect()
            }
            Self::Owner(_) | Self::Nothing => Vec::new(),
        };
        Access { folders: Some(folders), has_instance_credentials: false, ..access }
    }

    /// How the names of its environment variables start; `None` if it has none.
    pub fn variable_prefix(&self) -> Option<String> {
        // An escaped name neither contains two underscores in a row nor ends in one.
        let escape = |byte: u8| {
            if byte.is_ascii_alphanumeric() { char::from(byte).to_string() } else { format!("_{byte:02X}") }
        };
        match self {
            Self::Operator | Self::Shared => Some(String::new()),
            Self::Owner(name) => Some(format!("OWNER_{}__", name.bytes().map(escape).collect::<String>())),
            Self::Nothing => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Component, Path};

    use super::*;

    const NAMES: [&str; 13] = ["a", "A", "a_", "a__b", "a_5F", "a/b", "a%2Fb", "..", ".", "../a", "/srv", "", "é\0"];

    #[test]
    fn each_user_has_a_folder_of_its_own_directly_in_the_owners_folder() {
        let mut seen = Vec::new();
        for name in NAMES {
            let allowed = Access { folders: Some(vec!["/srv".into()]), ..Access::OPERATOR };
            for folder in Scope::Owner(name.to_owned()).narrow(allowed).folders.unwrap() {
                assert_eq!(folder.parent(), Some(Path::new("/srv/owners")), "{name}");
                assert!(matches!(folder.components().next_back(), Some(Component::Normal(_))), "{name}");
                assert!(!seen.contains(&folder), "{name}");
                seen.push(folder);
            }
        }
        assert_eq!(seen.len(), NAMES.len() - 1, "only the empty name has no folder");
    }

    #[test]
    fn no_users_prefix_of_variables_covers_anothers() {
        let prefixes = NAMES.map(|name| Scope::Owner(name.to_owned()).variable_prefix().unwrap());
        for prefix in &prefixes {
            assert_eq!(prefixes.iter().filter(|other| other.starts_with(prefix)).count(), 1, "{prefix}");
        }
    }

    #[test]
    fn only_an_administrators_connector_gets_the_instances_credentials() {
        let has_them = |scope: Scope| {
            scope.narrow(Access { has_instance_credentials: true, ..Access::OPERATOR }).has_instance_credentials
        };
        assert_eq!([Scope::Shared, Scope::Owner("a".to_owned()), Scope::Nothing].map(has_them), [true, false, false]);
    }
}
