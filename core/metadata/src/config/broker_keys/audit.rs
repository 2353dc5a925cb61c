//! The broker keys for the audit topic.

use crate::config::key::{Check, Key, Kind};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "audit.topic.enable",
        Kind::Boolean,
        Some("true"),
        Check::Any,
        "Whether a broker that authenticates or authorizes clients writes its audit records to the topic \
         __highwater_audit, in addition to its log. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "audit.topic.retention.bytes",
        Kind::Long,
        Some("1073741824"),
        Check::AtLeast(1 << 20),
        "The size limit of the audit topic's changes, and separately of its rejections. The active controller's value \
         applies. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "audit.topic.retention.ms",
        Kind::Long,
        Some("7776000000"),
        Check::AtLeast(1),
        "The time in milliseconds for which the audit topic retains a record. The active controller's value applies. \
         Highwater's own key.",
    )
    .read_only(),
];
