//! The canonical order of hash maps and sets.
//!
//! Serde does not say whether a collection is ordered, and sorting all of them would change the bytes of stored keys.
//! Hash containers are therefore recognised by the names of their types, which the compiler compares.

use std::any::type_name;
use std::borrow::Cow;
use std::ops::Range;

/// An element of a set or an entry of a map, in the output.
pub(super) struct Member {
    pub bytes: Range<usize>,
    /// The JSON of the element or key. It excludes the quotes around a key that is a number.
    pub key: Range<usize>,
}

/// Orders integers and strings as a `BTreeMap` does, so that a key can have either kind of map.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Rank<'a> {
    Integer(i128),
    Text(Cow<'a, [u8]>),
    Other,
}

/// Whether the argument of `collect_seq` or `collect_map` is a hash map or set, or an iterator over one.
#[inline]
pub fn is_hash_container<I>() -> bool {
    let name = type_name::<I>();
    let name = name.strip_prefix("&").unwrap_or(name);
    let name = name.strip_prefix("core::iter::adapters::map::Map<").unwrap_or(name);
    name.starts_with("std::collections::hash::") || name.starts_with("hashbrown::")
}

/// Sorts adjacent members, which commas separate, in place.
pub(super) fn sort(out: &mut [u8], members: &[Member]) {
    let [first, .., last] = members else { return };

    let mut ranked = Vec::with_capacity(members.len());
    for member in members {
        ranked.push((rank(&out[member.key.clone()]), &out[member.bytes.clone()]));
    }
    ranked.sort_unstable();

    let texts: Vec<&[u8]> = ranked.into_iter().map(|(_, text)| text).collect();
    let sorted = texts.join(&b',');
    out[first.bytes.start..last.bytes.end].copy_from_slice(&sorted);
}

fn rank(json: &[u8]) -> Rank<'_> {
    let rank = match json {
        [b'"', text @ .., b'"'] if !text.contains(&b'\\') => Some(Rank::Text(text.into())),
        [b'"', ..] => serde_json::from_slice(json).ok().map(|text: String| Rank::Text(text.into_bytes().into())),
        _ => str::from_utf8(json).ok().and_then(|digits| digits.parse().ok()).map(Rank::Integer),
    };
    rank.unwrap_or(Rank::Other)
}
