//! All ACLs of a cluster, indexed by resource.
//!
//! A clone shares everything with its original, so each image of the metadata can have its own.

use std::ops::Bound;
use std::sync::Arc;

use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};

use super::{Acl, PatternType, Resource, ResourceType, WILDCARD};

/// All ACLs of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AclSet {
    /// No set in here is empty.
    kinds: Map<(ResourceType, PatternType), ByName>,
    count: usize,
}

type ByName = Map<Arc<str>, Set<Acl>>;

impl AclSet {
    /// The number of ACLs.
    pub fn count(&self) -> usize {
        self.count
    }

    /// All ACLs in sorted order: those of one resource are adjacent.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.kinds.values().flat_map(ByName::values).flatten()
    }

    /// Whether the set contains an ACL.
    pub fn contains(&self, acl: &Acl) -> bool {
        let names = self.kinds.get(&(acl.resource_type, acl.pattern_type));
        names.and_then(|names| names.get(&acl.name)).is_some_and(|acls| acls.contains(acl))
    }

    /// Adds or removes an ACL.
    pub fn set(&mut self, acl: &Acl, is_there: bool) {
        let kind = (acl.resource_type, acl.pattern_type);
        let mut names = self.kinds.get(&kind).cloned().unwrap_or_default();
        let before = names.get(&acl.name).cloned().unwrap_or_default();
        let acls = if is_there { before.insert(acl.clone()) } else { before.remove(acl) };
        self.count = self.count + acls.size() - before.size();
        names = if acls.is_empty() { names.remove(&acl.name) } else { names.insert(Arc::clone(&acl.name), acls) };
        self.kinds = if names.is_empty() { self.kinds.remove(&kind) } else { self.kinds.insert(kind, names) };
    }

    /// The ACLs that apply to one resource: by its name, by the wildcard, and by its prefixes.
    pub(super) fn covering(&self, resource: Resource<'_>) -> impl Iterator<Item = &Acl> {
        let literal = self.kinds.get(&(resource.kind, PatternType::Literal));
        let named = [resource.name, WILDCARD].map(|name| literal?.get(name)).into_iter().flatten();
        let prefixed = self.kinds.get(&(resource.kind, PatternType::Prefixed));
        named.chain(prefixed.into_iter().flat_map(move |names| prefixes(names, resource.name))).flatten()
    }

    /// The ACLs of one resource type.
    pub(super) fn of_type(&self, kind: ResourceType) -> impl Iterator<Item = &Acl> {
        let names = [PatternType::Literal, PatternType::Prefixed].map(|pattern| self.kinds.get(&(kind, pattern)));
        names.into_iter().flatten().flat_map(ByName::values).flatten()
    }
}

/// The entries under the prefixes of a name, the longest first.
///
/// The greatest key up to the name is a prefix of it, or shows how long one can be at most. With the keys `a`, `ab1` and `ab2`, the
/// name `abc` meets `ab2`, goes on as `ab`, and meets `a`.
fn prefixes<'a>(names: &'a ByName, name: &str) -> impl Iterator<Item = &'a Set<Acl>> {
    let mut rest = name;
    std::iter::from_fn(move || {
        while !rest.is_empty() {
            let (key, acls) = names.range::<str, _>((Bound::Unbounded, Bound::Included(rest))).next_back()?;
            let common = key.bytes().zip(rest.bytes()).take_while(|(left, right)| left == right).count();
            let is_prefix = common == key.len();
            rest = &rest[..rest.floor_char_boundary(common.saturating_sub(usize::from(is_prefix)))];
            if is_prefix {
                return Some(acls);
            }
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::super::{Operation, Permission};
    use super::*;

    /// Every text of up to three letters, one of which has two bytes.
    fn names() -> Vec<String> {
        let mut names = vec![String::new()];
        for at in 0..13 {
            let longer = ['a', 'é', 'è'].map(|letter| format!("{}{letter}", names[at]));
            names.extend(longer);
        }
        names.split_off(1)
    }

    fn prefixed(name: &str) -> Acl {
        Acl {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Prefixed,
            name: name.into(),
            principal: "User:a".into(),
            host: WILDCARD.into(),
            operation: Operation::Read,
            permission: Permission::Allow,
        }
    }

    #[test]
    fn the_prefix_search_agrees_with_a_scan_of_all_acls() {
        for step in 1..8 {
            let mut set = AclSet::default();
            names().iter().step_by(step).for_each(|name| set.set(&prefixed(name), true));
            for name in names() {
                let mut found: Vec<&Acl> = set.covering(Resource::topic(&name)).collect();
                found.sort();
                assert_eq!(found, set.iter().filter(|acl| acl.covers(&name)).collect::<Vec<_>>(), "{name}");
            }
        }
    }

    #[test]
    fn an_acl_counts_once_and_leaves_nothing_behind() {
        let mut set = AclSet::default();
        set.set(&prefixed("a"), true);
        set.set(&prefixed("a"), true);
        set.set(&prefixed("b"), false);
        assert_eq!((set.count(), set.contains(&prefixed("a"))), (1, true));
        set.set(&prefixed("a"), false);
        assert_eq!(set, AclSet::default());
    }
}
