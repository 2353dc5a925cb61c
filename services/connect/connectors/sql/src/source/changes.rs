//! Tells late rows from changed ones, where a row's place is a digest of all its columns.
//!
//! A place that was not sent is a late row's, unless a sent one of its timestamp is gone. Then it may be the same row with
//! another value, as of `NOW()`. Such a value does not stay, so a place that is *steady* over two queries counts as late.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Error, Result};

use super::cursor::Place;

/// For each timestamp that has sent places, how many of them are gone.
pub struct Changes(BTreeMap<Option<i64>, usize>);

impl Changes {
    /// `remaining` are those of the `sent` places that the input still has.
    pub fn new<'a>(sent: impl IntoIterator<Item = &'a Place>, remaining: &[Place]) -> Self {
        let mut gone = BTreeMap::new();
        for place in sent {
            *gone.entry(place.timestamp).or_default() += 1;
        }
        for place in remaining {
            gone.entry(place.timestamp).and_modify(|count| *count -= 1);
        }
        Self(gone)
    }

    /// Whether a place that was not sent may be that of a changed row.
    pub fn may_explain(&self, place: &Place) -> bool {
        self.0.get(&place.timestamp).is_some_and(|gone| *gone > 0)
    }

    /// Divides the places that were not sent into the late and the changed ones.
    ///
    /// # Errors
    /// A timestamp has a late row that cannot be told from its changed ones.
    pub fn divide(&self, unknown: Vec<Place>, steady: &BTreeSet<Place>) -> Result<(Vec<Place>, Vec<Place>)> {
        let (mut late, mut changed) = (Vec::new(), Vec::new());
        let mut unexplained = self.0.clone();

        for place in unknown {
            match unexplained.get_mut(&place.timestamp) {
                // All rows of this timestamp are late, whatever digests the next query gives them.
                None => late.push(place.whole_timestamp()),
                Some(_) if !self.may_explain(&place) || steady.contains(&place) => late.push(place),
                Some(0) => return Err(ambiguous_row()),
                Some(gone) => {
                    *gone -= 1;
                    changed.push(place);
                }
            }
        }
        Ok((late, changed))
    }
}

fn ambiguous_row() -> Error {
    Error::config("a row has committed late, and no key tells it from the changing rows of its timestamp").with_remedy(
        "Restart the task, which sends it and repeats its neighbours. To avoid this, use mode=timestamp+incrementing, \
         or read a primary, on MySQL with the PROCESS privilege.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is the digest of a row, and all have one timestamp.
    fn places(digests: &str) -> Vec<Place> {
        digests
            .chars()
            .map(|digest| Place { timestamp: Some(1), counter: None, digest: Some((2, digest.into())) })
            .collect()
    }

    #[test]
    fn a_late_row_is_told_from_changed_ones_or_is_an_error() {
        for (remaining, unknown, steady, expected) in [
            ("ab", "x", "", Some(("x", ""))),
            ("", "xy", "", Some(("", "xy"))),
            ("a", "x", "x", Some(("x", ""))),
            ("a", "xy", "y", Some(("y", "x"))),
            ("", "xyz", "", None),
        ] {
            let changes = Changes::new(&places("ab"), &places(remaining));
            let divided = changes.divide(places(unknown), &places(steady).into_iter().collect()).ok();
            assert_eq!(divided, expected.map(|(late, changed)| (places(late), places(changed))), "{unknown}");
        }
    }
}
