//! An exchange whose bodies have no size limit, and are passed on in chunks with back-pressure.

use std::task::{Context, Poll};

use bytes::Bytes;

use crate::Response;

/// The bodies of one request and its response. Both directions may be in use at once. Dropping it ends the response.
///
/// The server fails a stream if the client stalls, its credentials are no longer valid, or its connection is needed
/// for another client. Reading may fail shortly before writing does, so that a service can still report why.
pub trait Stream {
    /// The next chunk of the request's body, or `None` at its end. The client is not read while this is not polled.
    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, StreamError>>;

    /// Sends the status and the headers, with the response's body as the first chunk. Called once, before any write.
    /// A response that is not a success is complete.
    fn begin(&mut self, response: Response);

    /// Ready when another chunk may be written. Even then, the task is woken when writing fails later.
    ///
    /// Over HTTP/1.1 only a write reveals that the client has gone away, so a quiet response needs a heartbeat.
    fn poll_writable(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StreamError>>;

    /// Sends a chunk of the response's body, after [`poll_writable`](Self::poll_writable).
    fn write(&mut self, chunk: Bytes);
}

/// The client has gone away or has sent a malformed body, or the server has stopped the stream.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StreamError(pub String);
