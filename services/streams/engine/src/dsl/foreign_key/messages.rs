//! The messages of a foreign-key join (KIP-213), in the wire format of Kafka Streams.
//!
//! A left row sends a *subscription* to its foreign key's partition. The *response* carries the right row, and repeats
//! the left row's hash so that a stale response can be dropped.

use highwater_serdes::{Data, Form, SerdeError};

/// The seed of Java's Murmur3.
const HASH_SEED: u32 = 104_729;
/// A flag in the first byte, beside the version.
const NO_HASH: u8 = 0x80;
const SUBSCRIPTION_VERSION: u8 = 1;
const RESPONSE_VERSION: u8 = 0;
/// Java takes a right row without bytes for a missing one, so such a row has a version of its own.
const EMPTY_ROW_VERSION: u8 = 1;

/// The hash of a left row's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RowHash([u8; 16]);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Subscription {
    pub instruction: Instruction,
    /// `None` if the left row was deleted.
    pub hash: Option<RowHash>,
    /// The left row's key.
    pub key: Vec<u8>,
    /// The left row's partition.
    pub partition: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Instruction {
    Unsubscribe = 0,
    /// Unsubscribe, and respond without a right row.
    UnsubscribeAndRespond = 1,
    /// Subscribe, and respond with or without a right row.
    Subscribe = 2,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Response<R> {
    /// The hash of the subscription.
    pub hash: Option<RowHash>,
    pub right: Option<R>,
}

impl RowHash {
    pub fn of(mut bytes: &[u8]) -> Self {
        let hash = murmur3::murmur3_x64_128(&mut bytes, HASH_SEED).expect("a slice can be read");
        Self(hash.rotate_left(64).to_be_bytes())
    }
}

impl Data for Subscription {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        out.push(first_byte(SUBSCRIPTION_VERSION, self.hash));
        out.push(self.instruction as u8);
        if let Some(RowHash(hash)) = self.hash {
            out.extend(hash);
        }
        out.extend_from_slice(&self.key);
        self.partition.encode(out)
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let malformed = || SerdeError::new("it is no subscription");
        let [first, code, rest @ ..] = bytes else { return Err(malformed()) };
        let instruction = match code {
            0 => Instruction::Unsubscribe,
            1 => Instruction::UnsubscribeAndRespond,
            2 => Instruction::Subscribe,
            _ => return Err(malformed()),
        };

        let (hash, rest) = split_hash(*first, rest).ok_or_else(malformed)?;
        let (key, partition) = rest.split_last_chunk().ok_or_else(malformed)?;
        Ok(Self { instruction, hash, key: key.to_vec(), partition: i32::from_be_bytes(*partition) })
    }
}

impl<R: Data> Data for Response<R> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        let start = out.len();
        out.push(first_byte(RESPONSE_VERSION, self.hash));
        if let Some(RowHash(hash)) = self.hash {
            out.extend(hash);
        }

        let Some(row) = &self.right else { return Ok(()) };
        let row_start = out.len();
        row.encode_in_form(Form::Internal, out)?;
        if out.len() == row_start {
            out[start] = first_byte(EMPTY_ROW_VERSION, self.hash);
        }
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let malformed = || SerdeError::new("it is no response to a subscription");
        let (first, rest) = bytes.split_first().ok_or_else(malformed)?;
        let (hash, row) = split_hash(*first, rest).ok_or_else(malformed)?;

        let has_row = first & !NO_HASH == EMPTY_ROW_VERSION || !row.is_empty();
        let right = if has_row { Some(R::decode_internal_form(row)?) } else { None };
        Ok(Self { hash, right })
    }
}

fn first_byte(version: u8, hash: Option<RowHash>) -> u8 {
    if hash.is_some() { version } else { version | NO_HASH }
}

fn split_hash(first_byte: u8, bytes: &[u8]) -> Option<(Option<RowHash>, &[u8])> {
    if first_byte & NO_HASH != 0 {
        return Some((None, bytes));
    }
    let (hash, rest) = bytes.split_first_chunk()?;
    Some((Some(RowHash(*hash)), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check<T: Data + PartialEq + std::fmt::Debug>(message: T, expected: &[u8]) {
        let mut bytes = Vec::new();
        message.encode(&mut bytes).unwrap();
        assert_eq!(bytes, expected);
        assert_eq!(T::decode(expected), Ok(message));
    }

    #[test]
    fn messages_have_their_released_bytes() {
        let hash = Some(RowHash(*b"hash of the row."));
        let subscription = |instruction, hash| Subscription { instruction, hash, key: b"key".to_vec(), partition: 3 };
        check(subscription(Instruction::Subscribe, hash), b"\x01\x02hash of the row.key\0\0\0\x03");
        check(subscription(Instruction::UnsubscribeAndRespond, None), b"\x81\x01key\0\0\0\x03");
        check(subscription(Instruction::Unsubscribe, None), b"\x81\0key\0\0\0\x03");

        check(Response { hash, right: Some("right".to_owned()) }, b"\0hash of the row.right");
        check(Response { hash, right: Some(String::new()) }, b"\x01hash of the row.");
        check(Response { hash: None, right: None::<String> }, b"\x80");
    }

    #[test]
    fn malformed_messages_are_errors() {
        assert!(Subscription::decode(b"\x81\x03key\0\0\0\x03").is_err());
        assert!(Subscription::decode(b"\x81\x02\0").is_err());
        assert!(Response::<String>::decode(b"\0short hash").is_err());
    }
}
