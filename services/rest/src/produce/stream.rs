//! v3's stream: records in, receipts out, both in one request of any length.
//!
//! A *receipt* is one line of JSON with a record's offset or error. The *window* limits the memory of the records whose
//! receipts are not sent yet.
//!
//! Invariants:
//! * The nth receipt belongs to the nth record.
//! * The body is read only while the records without a sent receipt fit into a window.
//! * Nothing is read after invalid JSON, where a part of a record could be mistaken for the next one.

use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use highwater_http::{Response, Stream, StreamError};
use serde::de::IgnoredAny;

use super::encoders::Encoders;
use super::objects::Objects;
use super::producer::Producer;
use super::record::{Receipt, Record, Summary};
use crate::call::Call;
use crate::failure::Failure;

/// The [cost](Producer::cost) of the records without a sent receipt, at which reading pauses.
const WINDOW_COST_MAX: usize = 2 << 20;
/// The smaller window that applies once half of the memory for all producers is used. The other half has room for 256
/// such windows.
const CROWDED_WINDOW_COST_MAX: usize = 48 << 10;
/// The bytes of receipts at which a chunk of the response is complete.
const CHUNK_BYTES_MAX: usize = 64 << 10;

pub(super) async fn produce_records(call: Call, stream: &mut dyn Stream) -> Result<(), Failure> {
    call.check_cluster()?;
    let producer = Producer::open(&call, 40403).await?;
    let mut pipeline = Pipeline { call, producer, objects: Objects::default(), is_reading: true };

    // The response must not wait for a record: a client may wait for the response first.
    match stream.poll_read(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(Ok(None)) => return Err(Failure::new(400, "The body is empty, and must have a record.")),
        Poll::Ready(read) => pipeline.handle_read(read),
        Poll::Pending => {}
    }
    stream.begin(Response::new(200, pipeline.call.media_type, Bytes::new()));

    let mut encoders = Encoders::default();
    while pipeline.is_reading || !pipeline.producer.is_empty() {
        pipeline.fill(&mut encoders).await;
        if poll_fn(|context| pipeline.poll_progress(context, stream)).await.is_err() {
            pipeline.producer.settle().await;
            break;
        }
    }
    Ok(())
}

struct Pipeline {
    call: Call,
    producer: Producer<Summary>,
    objects: Objects,
    /// Whether more records may follow.
    is_reading: bool,
}

impl Pipeline {
    /// Produces the records that have arrived, as far as the window allows.
    async fn fill(&mut self, encoders: &mut Encoders) {
        while self.wants_record() {
            match self.objects.pop() {
                Ok(Some(object)) => self.handle_object(&object, encoders).await,
                Ok(None) => break,
                Err(failure) => self.stop(failure),
            }
        }

        let partial_bytes = self.objects.partial_bytes();
        if !self.is_reading {
            self.producer.try_reserve(None, partial_bytes);
        } else if let Err(failure) = self.producer.reserve(None, partial_bytes) {
            self.stop(failure);
        }
        self.producer.submit();
    }

    async fn handle_object(&mut self, object: &[u8], encoders: &mut Encoders) {
        let prepared = match Record::parse(object) {
            Ok(record) if record.id.is_some() => Err(Failure::new(400, "Only an entry of records:batch has an id.")),
            Ok(record) => record.encode(&self.call, encoders).await,
            Err(failure) => match serde_json::from_slice::<IgnoredAny>(object) {
                Ok(_) => Err(failure),
                Err(error) => return self.stop(Failure::new(400, format_args!("The record is not JSON: {error}."))),
            },
        };

        match self.producer.reserve(prepared.as_ref().ok().map(|(record, _)| record), 0) {
            Ok(()) => self.producer.push(prepared),
            Err(failure) => self.stop(failure),
        }
    }

    /// Ready when receipts were sent or the body was read.
    fn poll_progress(&mut self, context: &mut Context<'_>, stream: &mut dyn Stream) -> Poll<Result<(), StreamError>> {
        let mut progress = Poll::Pending;
        self.producer.poll_outcomes(context);

        if stream.poll_writable(context)?.is_ready()
            && let Some(receipts) = self.take_receipts()
        {
            stream.write(receipts);
            progress = Poll::Ready(Ok(()));
        }

        if self.wants_record()
            && self.objects.needs_chunk()
            && let Poll::Ready(read) = stream.poll_read(context)
        {
            self.handle_read(read);
            progress = Poll::Ready(Ok(()));
        }
        progress
    }

    fn handle_read(&mut self, read: Result<Option<Bytes>, StreamError>) {
        match read {
            Ok(Some(chunk)) => self.objects.push(chunk),
            Ok(None) => {
                self.is_reading = false;
                if let Err(failure) = self.objects.check_end() {
                    self.producer.push(Err(failure));
                }
            }
            Err(error) => self.stop(Failure::new(400, format_args!("The body cannot be read: {error}."))),
        }
    }

    fn take_receipts(&mut self) -> Option<Bytes> {
        let mut lines = Vec::new();
        while lines.len() < CHUNK_BYTES_MAX
            && let Some(outcome) = self.producer.pop()
        {
            serde_json::to_writer(&mut lines, &Receipt::new(&self.call, outcome)).expect("a receipt has a JSON form");
            lines.push(b'\n');
        }
        (!lines.is_empty()).then(|| lines.into())
    }

    /// Ends the stream with this failure as its last receipt.
    fn stop(&mut self, mut failure: Failure) {
        failure.message.push_str(" The rest of the request is ignored.");
        self.producer.push(Err(failure));
        self.objects = Objects::default();
        self.is_reading = false;
    }

    fn wants_record(&self) -> bool {
        let is_crowded = self.call.proxy.memory.produced.is_half_used();
        self.is_reading && self.producer.cost() < if is_crowded { CROWDED_WINDOW_COST_MAX } else { WINDOW_COST_MAX }
    }
}
