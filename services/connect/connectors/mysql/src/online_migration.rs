//! The names that gh-ost, pt-online-schema-change and LHM give to their tables.

use crate::schema::{Change, TableName};

/// The server's limit, to which the tools truncate a name.
const NAME_CHARACTERS_MAX: usize = 64;

/// Whether gh-ost or pt-online-schema-change gives its copies such a name.
pub fn is_ghost(table: &str) -> bool {
    table.starts_with('_') && (table.ends_with("_gho") || table.ends_with("_new"))
}

/// Whether the changes of a statement put the copy of an online migration in a table's place.
pub fn is_migrated(name: &TableName, changes: &[Change]) -> bool {
    changes.iter().any(|change| matches!(change, Change::Renamed { from, to } if to == name && is_ghost(&from.table)))
}

/// Whether these tools drop a table of such a name when they end.
pub fn is_migration_leftover(table: &str) -> bool {
    is_ghost(table) || (table.starts_with('_') && ["_del", "_ghc", "_old"].iter().any(|end| table.ends_with(end)))
}

/// The tables of which one with this name may be the new or the old copy.
pub fn originals(table: &str) -> Vec<&str> {
    if let Some(original) = table.strip_prefix("lhmn_") {
        return vec![original];
    }

    let mut suffixes = vec!["_gho", "_del", "_new", "_old"];
    if table.chars().count() == NAME_CHARACTERS_MAX {
        suffixes.extend(["_ne", "_ol", "_n", "_o", "_", ""]);
    }

    let mut originals = Vec::new();
    for mut stem in suffixes.into_iter().filter_map(|suffix| table.strip_suffix(suffix)) {
        // A name that is taken gets further underscores, and the original may have its own.
        while let Some(original) = stem.strip_prefix('_') {
            originals.push(original);
            stem = original;
        }
    }
    originals
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_copy_leads_to_its_original() {
        for copy in ["_users_new", "___users_new", "_users_gho", "_users_old", "_users_del", "lhmn_users"] {
            assert!(originals(copy).contains(&"users"), "{copy}");
        }
        for other in ["users", "users_new", "_users"] {
            assert!(originals(other).is_empty(), "{other}");
        }

        let long = "u".repeat(61);
        assert!(originals(&format!("_{long}_n")).contains(&long.as_str()));
    }
}
