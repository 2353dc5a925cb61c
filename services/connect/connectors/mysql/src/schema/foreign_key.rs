//! Foreign keys, as far as their actions matter. Their JSON is stored with the offsets.
//!
//! A key is kept in case of doubt, since that costs only a needless repair. So the names that a server generates are not
//! guessed, and a key without a known name stays until the definition is compared with the server's.

use serde::{Deserialize, Serialize};

use super::{TableName, is_same_name};
use crate::ddl::Action;

/// A reference to a parent. Its columns may have been renamed since it was defined.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ForeignKey {
    /// Empty if the server has generated it.
    pub name: String,
    pub columns: Vec<String>,
    pub parent: TableName,
    /// Empty for the parent's primary key.
    pub parent_columns: Vec<String>,
    pub on_delete: Option<Reaction>,
    pub on_update: Option<Reaction>,
}

/// What the server does to the rows that refer to a changed row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reaction {
    Cascade,
    SetNull,
}

impl ForeignKey {
    /// Whether a change of the parent can change the key's table.
    pub fn has_reaction(&self) -> bool {
        self.on_delete.is_some() || self.on_update.is_some()
    }

    /// Whether both may be one key, whatever has been renamed in it.
    pub fn reacts_like(&self, other: &Self) -> bool {
        self.parent == other.parent && self.on_delete == other.on_delete && self.on_update == other.on_update
    }
}

/// Applies the actions of one statement to a table's keys. Only those with a reaction are kept.
pub fn follow_foreign_keys(keys: &mut Vec<ForeignKey>, actions: &[Action]) {
    for action in actions {
        if let Action::DropForeignKey(name) | Action::DropConstraint(name) = action {
            keys.retain(|key| !is_same_name(&key.name, name));
        }
    }

    for action in actions {
        if let Action::AddForeignKey { key, if_absent } = action {
            if !(*if_absent && keys.contains(key)) {
                keys.push(key.clone());
            }
        } else if let Action::AddColumn { column, .. } | Action::ChangeColumn { column, .. } = action {
            keys.extend(column.reference.as_deref().cloned());
        }
    }
    keys.retain(ForeignKey::has_reaction);
}
