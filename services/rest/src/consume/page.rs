//! The response to an instance's request for records: a JSON array within the budget for responses.

use bytes::Bytes;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::failure::Failure;
use crate::memory::{Budget, Reservation};

/// The size at which a response takes no more records.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// The most bytes of a row's names, numbers and punctuation.
const ROW_FRAME_BYTES: usize = 128;

/// A response with records, as a JSON array within the memory budget.
#[derive(Default)]
pub(super) struct Page {
    /// The array without its closing bracket; empty without a row.
    json: Vec<u8>,
    reservation: Reservation,
    /// The bytes of the keys and values in the topic.
    payload_bytes: usize,
}

/// A record in a response.
#[derive(Serialize)]
pub(super) struct Row<'a> {
    pub(super) topic: &'a str,
    pub(super) key: Option<Box<RawValue>>,
    pub(super) value: Option<Box<RawValue>>,
    pub(super) partition: i32,
    pub(super) offset: i64,
    #[serde(skip)]
    pub(super) payload_bytes: usize,
}

impl Page {
    pub(super) fn is_empty(&self) -> bool {
        self.json.is_empty()
    }

    /// Whether it takes a record whose key and value have this size. The first may have any.
    pub(super) fn takes(&self, payload_bytes: usize, payload_bytes_max: usize) -> bool {
        let fits = self.payload_bytes + payload_bytes <= payload_bytes_max;
        self.is_empty() || fits && self.json.len() + payload_bytes < RESPONSE_BYTES_MAX
    }

    /// Reserves the memory for a row. Only the first waits for it.
    pub(super) async fn reserve(&mut self, budget: &Budget, row: &Row<'_>) -> Result<(), Failure> {
        let parts = [&row.key, &row.value].into_iter().flatten().map(|json| json.get().len());
        let bytes = ROW_FRAME_BYTES + row.topic.len() + parts.sum::<usize>();
        if self.is_empty() {
            self.reservation = budget.reserve(bytes).await?;
        } else if !budget.try_resize(&mut self.reservation, self.json.len() + bytes) {
            return Err(budget.exhausted());
        }
        self.json.reserve(bytes);
        Ok(())
    }

    pub(super) fn push(&mut self, row: &Row<'_>) {
        self.json.push(if self.is_empty() { b'[' } else { b',' });
        serde_json::to_writer(&mut self.json, row).expect("a row has a JSON form");
        self.payload_bytes += row.payload_bytes;
    }

    pub(super) fn into_body(mut self) -> Bytes {
        if self.is_empty() {
            return Bytes::from_static(b"[]");
        }
        self.json.push(b']');
        self.reservation.attach(self.json)
    }
}
