//! The waiting records of one lane, as a queue in a store.
//!
//! A *lane* is the sequence of records that one upstream task has written to a partition.
//!
//! The records form a stream of bytes that is cut into chunks, each of which is an entry of the store. Only the first is
//! kept in memory, so a long wait costs disk and not memory. A chunk that comes and goes within one transaction never
//! reaches the changelog.

use std::slice::Chunks;

use bytes::{Buf, BufMut, Bytes};
use highwater_wire::records::Record as Fetched;
use serde::{Deserialize, Serialize};

use crate::state::{Blob, State, join, split_stamp};
use crate::topology::StoreId;
use crate::{Error, ErrorKind, Result};

/// A larger record is cut into several chunks, so that a changelog takes whatever its input has.
pub(super) const CHUNK_BYTES_MAX: usize = 64 << 10;
/// Every value of a store starts with a timestamp, which means nothing here.
pub(super) const NO_STAMP: [u8; 8] = [0; 8];

#[derive(Serialize, Deserialize)]
pub(super) struct Buffer {
    /// Starts the keys of its chunks.
    id: u32,
    first_chunk: u64,
    end_chunk: u64,
    /// The bytes from the start of the first chunk that have been taken.
    taken: usize,
    pub len: u64,
    /// The first record, and the bytes of its encoding.
    #[serde(skip)]
    head: Option<(Fetched, usize)>,
    /// What follows the head in the chunks that are loaded.
    #[serde(skip)]
    rest: Bytes,
    #[serde(skip)]
    loaded_chunks: u64,
    #[serde(skip)]
    search: Search,
}

/// How far the search for a record that is not ahead of the wall clock has got.
#[derive(Clone, Copy, Default)]
enum Search {
    #[default]
    NotBegun,
    /// No chunk before this one has such a record.
    Reached(u64),
    Found {
        offset: i64,
        time: i64,
    },
}

impl Buffer {
    pub fn new(id: u32) -> Self {
        Self {
            id,
            first_chunk: 0,
            end_chunk: 0,
            taken: 0,
            len: 0,
            head: None,
            rest: Bytes::new(),
            loaded_chunks: 0,
            search: Search::NotBegun,
        }
    }

    pub fn head(&self) -> Option<&Fetched> {
        self.head.as_ref().map(|(record, _)| record)
    }

    /// Appends the chunks of `count` records that [`encode`] has written.
    pub fn push(&mut self, chunks: Chunks<'_, u8>, count: u64, store: StoreId, state: &mut State) -> Result<()> {
        let mut chunks = chunks.peekable();
        while let Some(chunk) = chunks.next() {
            let is_continued = u8::from(chunks.peek().is_some());
            state.put(store, self.key(self.end_chunk), Some(join(&[&NO_STAMP, &[is_continued], chunk])))?;
            self.end_chunk += 1;
        }
        self.len += count;
        self.load_head(store, state)
    }

    pub fn pop(&mut self, store: StoreId, state: &mut State) -> Result<Fetched> {
        let (record, bytes) = self.head.take().expect("a lane is chosen for its first record");
        self.len -= 1;
        self.taken += bytes;

        if self.rest.is_empty() {
            for _ in 0..std::mem::take(&mut self.loaded_chunks) {
                state.put(store, self.key(self.first_chunk), None)?;
                self.first_chunk += 1;
            }
            self.taken = 0;
            self.rest = Bytes::new();
        }
        self.load_head(store, state)?;
        Ok(record)
    }

    /// Reads the first record, unless it is in memory or there is none.
    pub fn load_head(&mut self, store: StoreId, state: &State) -> Result<()> {
        if self.head.is_some() || self.len == 0 {
            return Ok(());
        }
        if self.loaded_chunks == 0 {
            let (bytes, end) = self.read_chunks(self.first_chunk, store, state)?;
            self.loaded_chunks = end - self.first_chunk;
            self.rest = bytes.slice(self.taken.min(bytes.len())..);
        }
        let before = self.rest.len();
        let record = decode(&mut self.rest).ok_or_else(incomplete)?;
        self.head = Some((record, before - self.rest.len()));
        Ok(())
    }

    /// The time of the first record after the head that is not beyond `time_max`. Each record is searched once.
    pub fn successor_time(&mut self, time_max: i64, store: StoreId, state: &State) -> Result<Option<i64>> {
        let loaded_end = self.first_chunk + self.loaded_chunks;
        let (mut bytes, mut next_chunk) = match self.search {
            Search::Found { offset, time } if self.head().is_some_and(|head| head.offset < offset) => {
                return Ok(Some(time));
            }
            Search::Reached(chunk) if chunk >= loaded_end => (Bytes::new(), chunk),
            Search::NotBegun | Search::Reached(_) | Search::Found { .. } => (self.rest.clone(), loaded_end),
        };

        loop {
            if let Some(found) = std::iter::from_fn(|| decode(&mut bytes)).find(|record| record.timestamp <= time_max) {
                self.search = Search::Found { offset: found.offset, time: found.timestamp };
                return Ok(Some(found.timestamp));
            }
            if next_chunk == self.end_chunk {
                self.search = Search::Reached(next_chunk);
                return Ok(None);
            }
            (bytes, next_chunk) = self.read_chunks(next_chunk, store, state)?;
        }
    }

    pub fn check(&self) {
        assert_eq!(self.head.is_some(), self.len > 0, "the first record is in memory");
        assert_eq!(self.first_chunk < self.end_chunk, self.len > 0, "a chunk goes with its last record");
    }

    /// Reads a chunk with those that continue it. Also returns the number of the next.
    fn read_chunks(&self, mut number: u64, store: StoreId, state: &State) -> Result<(Bytes, u64)> {
        let mut bytes = Vec::new();
        loop {
            let stamped = state.get(store, &self.key(number))?.ok_or_else(incomplete)?;
            let (is_continued, chunk) = split_stamp(&stamped).1.split_first().ok_or_else(incomplete)?;
            bytes.extend_from_slice(chunk);
            number += 1;
            if *is_continued == 0 {
                return Ok((bytes.into(), number));
            }
        }
    }

    fn key(&self, chunk: u64) -> Blob {
        join(&[&self.id.to_be_bytes(), &chunk.to_be_bytes()])
    }
}

pub(super) fn encode(record: &Fetched, out: &mut Vec<u8>) {
    out.put_i64(record.offset);
    out.put_i64(record.timestamp);
    put_nullable(record.key.as_deref(), out);
    put_nullable(record.value.as_deref(), out);

    out.put_u32(record.headers.len() as u32);
    for (name, value) in &record.headers {
        put_nullable(Some(name.as_bytes()), out);
        put_nullable(value.as_deref(), out);
    }
}

fn decode(bytes: &mut Bytes) -> Option<Fetched> {
    let offset = bytes.try_get_i64().ok()?;
    let timestamp = bytes.try_get_i64().ok()?;
    let key = take_nullable(bytes)?;
    let value = take_nullable(bytes)?;

    let mut headers = Vec::new();
    for _ in 0..bytes.try_get_u32().ok()? {
        let name = String::from_utf8(take_nullable(bytes)??.to_vec()).ok()?;
        headers.push((name, take_nullable(bytes)?));
    }
    Some(Fetched { offset, timestamp, key, value, headers })
}

fn put_nullable(bytes: Option<&[u8]>, out: &mut Vec<u8>) {
    out.put_i32(bytes.map_or(-1, |bytes| bytes.len() as i32));
    out.extend_from_slice(bytes.unwrap_or_default());
}

/// The outer `None` means that the bytes end too early.
fn take_nullable(bytes: &mut Bytes) -> Option<Option<Bytes>> {
    match usize::try_from(bytes.try_get_i32().ok()?) {
        Ok(len) => (len <= bytes.len()).then(|| Some(bytes.split_to(len))),
        Err(_) => Some(None),
    }
}

pub(super) fn incomplete() -> Error {
    Error::new(
        ErrorKind::State,
        "the changelog of a buffer lacks records that were waiting in it: reset the application",
    )
}
