//! The keys that `kafka-configs --alter` sets and deletes. Errors repeat no value, since it may be a password.

use std::collections::BTreeMap;

use crate::error::{Result, usage};
use crate::flags::Arguments;
use crate::settings::Settings;

pub struct Changes {
    pub added: BTreeMap<String, String>,
    pub deleted: Vec<String>,
}

impl Changes {
    pub fn parse(arguments: &Arguments) -> Result<Self> {
        arguments.at_most_one(&["add-config", "add-config-file"])?;
        let added = match arguments.value("add-config") {
            Some(list) => parse_pairs(list).ok_or_else(|| usage("--add-config takes KEY=VALUE,KEY=[A,B],..."))?,
            None => Settings::read(arguments.value("add-config-file"))?.0,
        };

        let deleted = arguments.values("delete-config").into_iter().flat_map(|list| list.split_terminator(','));
        Ok(Self { added, deleted: deleted.map(|key| key.trim().to_owned()).collect() })
    }
}

/// Pairs between commas. A value with a comma or an equals sign is in brackets.
fn parse_pairs(mut list: &str) -> Option<BTreeMap<String, String>> {
    let mut pairs = BTreeMap::new();
    loop {
        let (key, rest) = list.split_once('=').filter(|(key, _)| !key.contains(','))?;
        let (value, rest) = split_value(rest)?;
        pairs.insert(key.trim().to_owned(), value.trim().to_owned());

        list = rest;
        if list.is_empty() {
            return Some(pairs);
        }
    }
}

/// The first value, and what follows its comma.
fn split_value(text: &str) -> Option<(&str, &str)> {
    let Some(bracketed) = text.trim_start().strip_prefix('[') else {
        return Some(text.split_once(',').unwrap_or((text, ""))).filter(|(value, _)| !value.contains('='));
    };
    let (value, rest) = bracketed.split_once(']')?;
    let (gap, rest) = rest.split_once(',').unwrap_or((rest, ""));
    gap.trim().is_empty().then_some((value, rest))
}
