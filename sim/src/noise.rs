//! Bit flips on the wire.
//!
//! Kafka's protocol has checksums only for record batches, and Highwater adds one to each Raft message. Corruption
//! there must always be detected. In a request it may also hit the frame length, which must cost at most the
//! connection.
//!
//! Deliberately absent: corruption of other fields. A receiver cannot detect a changed offset or name.

use std::ops::Range;

use bytes::Bytes;
use highwater_wire::records::{BatchHeader, verify_crc};
use highwater_wire::{AnyRequest, decode_request};

use crate::rng::Stream;

/// The length prefix of a frame.
const PREFIX_LEN: usize = 4;

/// Flips a bit in a frame sent to a broker; `None` if it has no part that may be corrupted.
pub fn damage_request(frame: &Bytes, rng: &mut Stream) -> Option<Bytes> {
    let guarded = guarded_in_request(frame);
    let spot = match guarded.is_empty() || rng.chance(200) {
        true => 0..PREFIX_LEN.min(frame.len()),
        false => rng.pick(&guarded).clone(),
    };
    (!spot.is_empty()).then(|| flip(frame, spot, rng))
}

/// Flips a bit in a batch of a response, if it has one.
pub fn damage_answer(frame: &Bytes, rng: &mut Stream) -> Option<Bytes> {
    let batches = batches(frame);
    (!batches.is_empty()).then(|| flip(frame, rng.pick(&batches).clone(), rng))
}

fn flip(frame: &Bytes, spot: Range<usize>, rng: &mut Stream) -> Bytes {
    let mut bytes = frame.to_vec();
    bytes[spot.start + rng.index(spot.len())] ^= 1 << rng.below(8);
    bytes.into()
}

fn guarded_in_request(frame: &Bytes) -> Vec<Range<usize>> {
    let request = frame.get(PREFIX_LEN..).and_then(|_| decode_request(&frame.slice(PREFIX_LEN..)).ok());
    match request {
        Some((_, AnyRequest::RaftMessages(request))) => {
            let place = |message: &Bytes| message.as_ptr() as usize - frame.as_ptr() as usize;
            request.messages.iter().map(|message| place(message)..place(message) + message.len()).collect()
        }
        Some(_) | None => batches(frame),
    }
}

/// The byte ranges of whole batches, except the fields outside the checksum that a leader overwrites.
fn batches(frame: &[u8]) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut at = PREFIX_LEN;
    while at + BatchHeader::LEN <= frame.len() {
        let is_batch = verify_crc(&frame[at..]).is_ok();
        let len = BatchHeader::parse(&frame[at..]).ok().filter(|_| is_batch).map(|header| header.size_in_bytes());
        found.extend(len.map(|len| at + BatchHeader::MAGIC_AT..at + len));
        at += len.unwrap_or(1);
    }
    found
}

#[cfg(test)]
mod tests {
    use highwater_wire::records::{BatchBuilder, Compression, Record};

    use super::*;
    use crate::rng::Concern;

    #[test]
    fn a_damaged_batch_is_refused_wherever_it_lies() {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(&Record { value: Some("value".into()), ..Record::default() });
        let batch = builder.build();
        let frame: Bytes = [b"length and fields", &batch[..], b"more"].concat().into();
        let rng = &mut Stream::new(1, Concern::Damage, 0);
        for _ in 0..500 {
            let damaged = damage_answer(&frame, rng).unwrap();
            let (before, after) = (&frame[..17], &frame[17 + batch.len()..]);
            assert!(damaged.starts_with(before) && damaged.ends_with(after));
            assert!(verify_crc(&damaged[17..]).is_err());
        }
        assert_eq!(damage_answer(&Bytes::from_static(b"no batch"), rng), None);
    }
}
