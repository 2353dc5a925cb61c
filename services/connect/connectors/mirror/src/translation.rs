//! A group's offset in both clusters, which is the checkpoint connector's source offset.

use highwater_connect_api::Object;
use highwater_wire::Uuid;
use serde_json::{Value, json};

/// A group's offset in a source partition and in its copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Translation {
    pub upstream: i64,
    pub downstream: i64,
    /// The id of the copy.
    pub target: Uuid,
    /// The source offset below which the group repeats nothing in the target; -1 if unknown.
    pub reached: i64,
    /// The connector's last commit in the target.
    pub committed: Option<i64>,
    /// Whether the group has committed offsets of its own in the target.
    pub has_moved: bool,
}

impl Translation {
    /// Whether the group would repeat nothing.
    pub fn is_exact(self) -> bool {
        self.reached == self.upstream
    }

    /// This translation, with what still holds of the previous one.
    pub fn following(mut self, previous: Option<Self>) -> Self {
        let Some(previous) = previous.filter(|previous| previous.target == self.target) else { return self };
        if previous.upstream <= self.upstream {
            self.downstream = self.downstream.max(previous.downstream);
            if previous.reached <= previous.upstream {
                self.reached = self.reached.max(previous.reached);
            }
        }
        Self { committed: previous.committed, has_moved: previous.has_moved, ..self }
    }

    /// Whether the group's `current` offset in the target cannot be a commit of the connector.
    pub fn is_foreign(self, current: i64) -> bool {
        let Some(committed) = self.committed else { return self.is_exact() && current > self.downstream };

        // A task may have crashed after a commit, and before its translation was stored.
        !(committed.min(self.downstream)..=committed.max(self.downstream)).contains(&current)
    }

    /// Whether this translation is committed in the place of the `current` offset of a group that has not moved.
    pub fn replaces(self, current: Option<i64>) -> bool {
        current < Some(self.downstream) || (current > Some(self.downstream) && self.committed.is_some())
    }

    /// The translation as a source offset of the connector. Java's is always `{"offset": 0}`.
    ///
    /// Operators move a group once the field `upstream` shows its offset, so that field holds `reached`.
    pub fn stored(self) -> Object {
        let fields = [
            ("offset", json!(0)),
            ("upstream", json!(self.reached)),
            ("downstream", json!(self.downstream)),
            ("topic_id", json!(format!("{:032x}", self.target.0))),
            ("source_offset", json!(self.upstream)),
            ("committed", json!(self.committed)),
            ("moved", json!(self.has_moved)),
        ];
        fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// Reads a source offset. Those of earlier versions have only the first four fields, and may be inexact.
    pub fn parse(stored: &Object) -> Option<Self> {
        let number = |field| stored.get(field).and_then(Value::as_i64);
        let shown = number("upstream")?;
        let downstream = number("downstream")?;
        Some(Self {
            upstream: number("source_offset").unwrap_or(shown),
            downstream,
            target: Uuid(u128::from_str_radix(stored.get("topic_id")?.as_str()?, 16).ok()?),
            reached: if stored.contains_key("source_offset") { shown } else { -1 },
            committed: stored.get("committed").map_or(Some(downstream), Value::as_i64),
            has_moved: stored.get("moved") == Some(&Value::Bool(true)),
        })
    }
}
