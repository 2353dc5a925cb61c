//! All ACLs of a cluster, indexed by resource and by principal.
//!
//! A clone shares everything with its original, so each image of the metadata can have its own.

use std::ops::Bound;
use std::sync::Arc;

use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};

use super::{Acl, AclFilter, NameMatch, PatternType, Resource, ResourceType, WILDCARD};

/// All ACLs of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AclSet {
    /// No map or set in here is empty.
    kinds: ByKind,
    /// The same, for each principal's ACLs alone.
    principals: Map<Arc<str>, ByKind>,
    count: usize,
}

type ByKind = Map<(ResourceType, PatternType), ByName>;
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
        self.count = self.count + usize::from(is_there) - usize::from(self.contains(acl));
        self.kinds = with(&self.kinds, acl, is_there);
        let own = with(&self.principals.get(&acl.principal).cloned().unwrap_or_default(), acl, is_there);
        match own.is_empty() {
            true => drop(self.principals.remove_mut(&acl.principal)),
            false => self.principals.insert_mut(Arc::clone(&acl.principal), own),
        }
    }

    /// The ACLs that match a filter, in sorted order.
    pub fn matching(&self, filter: &AclFilter<'_>) -> Vec<&Acl> {
        let mut found: Vec<&Acl> = self.candidates(filter).into_iter().flatten().collect();
        found.retain(|acl| filter.matches(acl));
        found.sort();
        found.dedup();
        found
    }

    /// The sets of the ACLs that have the filter's principal, resource type and name.
    fn candidates(&self, filter: &AclFilter<'_>) -> Vec<&Set<Acl>> {
        let kinds = filter.principal.map_or(Some(&self.kinds), |principal| self.principals.get(principal));
        let mut sets = Vec::new();
        for ((resource_type, pattern_type), names) in kinds.into_iter().flatten() {
            match (filter.name, filter.name_match, pattern_type) {
                _ if filter.resource_type.is_some_and(|wanted| wanted != *resource_type) => {}
                (None, ..) => sets.extend(names.values()),
                (Some(name), NameMatch::Equal | NameMatch::EqualAs(_), _) => sets.extend(names.get(name)),
                (Some(name), NameMatch::Covering, PatternType::Prefixed) => sets.extend(prefixes(names, name)),
                (Some(name), NameMatch::Covering, PatternType::Literal) => {
                    sets.extend([name, WILDCARD].into_iter().filter_map(|name| names.get(name)));
                }
            }
        }
        sets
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

/// The index with or without an ACL.
fn with(kinds: &ByKind, acl: &Acl, is_there: bool) -> ByKind {
    let kind = (acl.resource_type, acl.pattern_type);
    let names = kinds.get(&kind).cloned().unwrap_or_default();
    let before = names.get(&acl.name).cloned().unwrap_or_default();
    let acls = if is_there { before.insert(acl.clone()) } else { before.remove(acl) };
    let names = if acls.is_empty() { names.remove(&acl.name) } else { names.insert(Arc::clone(&acl.name), acls) };
    if names.is_empty() { kinds.remove(&kind) } else { kinds.insert(kind, names) }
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
    fn a_filter_finds_what_a_scan_finds_and_visits_only_its_name_and_principal() {
        let mut set = AclSet::default();
        for name in names().iter().map(String::as_str).chain([WILDCARD]) {
            for (principal, pattern_type) in [("User:a", PatternType::Literal), ("User:b", PatternType::Prefixed)] {
                set.set(&Acl { principal: principal.into(), pattern_type, ..prefixed(name) }, true);
            }
        }
        let name_matches = [NameMatch::Equal, NameMatch::EqualAs(PatternType::Prefixed), NameMatch::Covering];
        for (name, visited_max) in [(None, set.count()), (Some("aéa"), 5), (Some(WILDCARD), 3), (Some("x"), 1)] {
            for principal in [None, Some("User:a"), Some("User:b"), Some("User:c")] {
                for name_match in name_matches {
                    let (resource_type, host, operation, permission) = (None, None, None, None);
                    let filter = AclFilter { resource_type, name, name_match, principal, host, operation, permission };
                    let scanned: Vec<_> = set.iter().filter(|acl| filter.matches(acl)).collect();
                    assert_eq!(set.matching(&filter), scanned, "{filter:?}");
                    let visited: Vec<_> = set.candidates(&filter).into_iter().flatten().collect();
                    assert!(visited.len() <= visited_max, "{filter:?}");
                    assert!(visited.iter().all(|acl| principal.is_none_or(|it| *it == *acl.principal)), "{filter:?}");
                }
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
