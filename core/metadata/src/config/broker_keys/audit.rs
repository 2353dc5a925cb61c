//! The broker keys for the audit topic.

use highwater_keys::{Key, KeyType};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "audit.topic.enable",
        KeyType::Boolean,
        "Whether a broker that authenticates or authorizes clients writes its audit records to the topic \
         __highwater_audit, in addition to its log. Highwater's own key.",
    )
    .default("true")
    .read_only(),
    Key::new(
        "audit.topic.retention.bytes",
        KeyType::Long(1 << 20, i64::MAX),
        "The size limit of the audit topic's changes, and separately of its rejections. Unless it is set, changes \
         expire only by age, and rejections are limited to 1 GiB. The active controller's value applies. Highwater's \
         own key.",
    )
    .read_only(),
    Key::new(
        "audit.topic.retention.ms",
        KeyType::Long(1, i64::MAX),
        "The time in milliseconds for which the audit topic retains a record. The active controller's value applies. \
         Highwater's own key.",
    )
    .default("7776000000")
    .read_only(),
];
