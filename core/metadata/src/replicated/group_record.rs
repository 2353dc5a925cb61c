//! Kafka's group records as the records of a replicated log. This is here because the type belongs to `highwater-wire`.

use bytes::Bytes;
use highwater_wire::GroupRecord;

use super::{LogRecord, RecordError};

impl LogRecord for GroupRecord {
    fn to_key_value(&self) -> (Option<Bytes>, Option<Bytes>) {
        let (key, value) = self.encode().expect("what requests carry, and ids made of it, are strings of the wire");
        (Some(key), value)
    }

    /// A log taken over from Kafka may hold records of streams groups: they are skipped, as Kafka skips what
    /// it does not know.
    fn from_key_value(key: Option<Bytes>, value: Option<Bytes>) -> Result<Option<Self>, RecordError> {
        let malformed = |what: &dyn std::fmt::Display| RecordError::Malformed(what.to_string());
        let key = key.ok_or_else(|| malformed(&"it has no key"))?;

        // A member keeps its subscription and assignment. As slices, they would keep all of the log that was read with
        // them in memory, until its group rebalances.
        let value = value.map(|value| Bytes::copy_from_slice(&value));
        Self::decode(&key, value.as_ref()).map_err(|error| malformed(&error))
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::group_records::{GroupMetadataKey, GroupMetadataValue, MemberMetadata};

    use super::*;

    #[test]
    fn a_loaded_member_does_not_keep_the_buffer_of_the_log() {
        let member = MemberMetadata { subscription: "topics".into(), assignment: "0".into(), ..Default::default() };
        let group = GroupMetadataValue { members: vec![member], ..Default::default() };
        let record = GroupRecord::GroupMetadata(GroupMetadataKey { group: "g".to_owned() }, Some(group));
        let (key, value) = record.to_key_value();
        let log = value.unwrap();

        let loaded = GroupRecord::from_key_value(key, Some(log.clone())).unwrap();
        assert!(log.is_unique());
        assert_eq!(loaded, Some(record));
    }
}
