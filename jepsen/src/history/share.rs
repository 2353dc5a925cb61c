//! The operations of share groups. Their types are also their form in a file.

use serde::{Deserialize, Serialize};

use super::{History, KeyId, MessageId, Value};

/// What is done in a share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareVerb {
    /// The group gets its [`ShareRules`].
    Configure,
    /// A member polls, and the completion has the delivered records.
    Acquire,
    /// A member accepts records.
    Accept,
    /// A member releases records.
    Release,
    /// A member rejects records.
    Reject,
    /// Dead letters are read, and the completion has the records that they stand for.
    DeadLetters,
    /// The group has delivered all that it will, and all of its dead letters were read.
    Drained,
}

/// The value of an operation in a share group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Share {
    /// The group.
    pub group: String,
    /// The records that the operation is about.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub records: Vec<ShareRecord>,
    /// For [`ShareVerb::Configure`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules: Option<ShareRules>,
}

/// The configuration of a share group that has a dead-letter topic. It holds for the whole history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ShareRules {
    /// The partitions that the group reads from their first records.
    pub keys: Vec<String>,
    /// `share.delivery.count.limit`.
    pub delivery_limit: Option<u16>,
    /// Whether it has `share.ordering=key`.
    pub ordered: bool,
    /// The backoff after the first delivery, the second, and so on.
    pub backoffs_ms: Vec<u32>,
}

/// One delivery of a record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct ShareRecord {
    /// The partition.
    pub key: String,
    /// The record's offset.
    pub offset: i64,
    /// The record's value.
    pub value: Value<'static>,
    /// The delivery count.
    pub delivery: u16,
    /// The record's own key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub record_key: Option<String>,
    /// When its fetch was sent, for a client whose fetches outlast its polls.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requested: Option<i64>,
}

#[derive(Clone, Debug)]
pub(crate) struct ShareOperation {
    pub verb: ShareVerb,
    pub group: KeyId,
    pub rows: Vec<ShareRow>,
    pub rules: Option<Box<ShareRules>>,
}

/// A [`ShareRecord`] with numbers for its names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareRow {
    pub message: MessageId,
    pub offset: i64,
    pub delivery: u16,
    pub record_key: Option<KeyId>,
    pub requested: Option<i64>,
}

impl ShareVerb {
    /// What it is called in a file.
    pub fn function(self) -> &'static str {
        match self {
            Self::Configure => "share-group",
            Self::Acquire => "acquire",
            Self::Accept => "accept",
            Self::Release => "release",
            Self::Reject => "reject",
            Self::DeadLetters => "dead-letters",
            Self::Drained => "drained",
        }
    }

    pub(crate) fn of_function(name: &str) -> Option<Self> {
        [Self::Configure, Self::Acquire, Self::Accept, Self::Release, Self::Reject, Self::DeadLetters, Self::Drained]
            .into_iter()
            .find(|verb| verb.function() == name)
    }

    /// Whether the records are those of the completion, and not of the invocation.
    pub(crate) fn is_read(self) -> bool {
        matches!(self, Self::Acquire | Self::DeadLetters)
    }
}

impl History {
    pub(crate) fn share(&self, at: u32) -> &ShareOperation {
        &self.shares[at as usize]
    }

    /// The value of an invocation or a completion.
    pub(crate) fn share_value(&self, at: u32, is_invocation: bool) -> Option<Share> {
        let ShareOperation { verb, group, rows, rules } = self.share(at);
        let record = |row: &ShareRow| ShareRecord {
            key: self.key(self.key_of(row.message)).to_owned(),
            offset: row.offset,
            value: self.value(row.message).clone(),
            delivery: row.delivery,
            record_key: row.record_key.map(|key| self.key(key).to_owned()),
            requested: row.requested,
        };
        let records = match (is_invocation, verb.is_read()) {
            (true, false) | (false, true) => rows.iter().map(record).collect(),
            (true, true) => Vec::new(),
            (false, false) => return None,
        };
        Some(Share { group: self.key(*group).to_owned(), records, rules: rules.as_deref().cloned() })
    }

    pub(super) fn share_operation(&mut self, verb: ShareVerb, share: &Share) -> ShareOperation {
        let mut rows = Vec::with_capacity(share.records.len());
        for record in &share.records {
            let key = self.name(&record.key);
            rows.push(ShareRow {
                message: self.message(key, &record.value),
                offset: record.offset,
                delivery: record.delivery,
                record_key: record.record_key.as_ref().map(|key| self.name(key)),
                requested: record.requested,
            });
        }
        ShareOperation { verb, group: self.name(&share.group), rows, rules: share.rules.clone().map(Box::new) }
    }
}
