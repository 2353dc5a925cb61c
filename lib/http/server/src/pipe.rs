//! The bodies of a streamed request, between the service and hyper.
//!
//! Invariants:
//! * The request's body is polled only on behalf of the service, so an unread one holds the client back.
//! * The service may write only when hyper has taken every earlier chunk, and hyper's own buffer is bounded.
//! * A response that has failed does not end like a complete one: the client sees a closed connection or a reset.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use highwater_http::{Response, Stream, StreamError};
use hyper::body::{Body, Frame, Incoming};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, Sleep, sleep};

use crate::slots::Slot;
use crate::{Config, Failure};

/// What [`ServiceEnd`] and [`Chunks`] share. All of it runs on one thread, but hyper wants a body that is `Send`.
pub(crate) struct Pipe {
    state: Mutex<State>,
    /// Notified when the pipe is stopped or has ended.
    changed: Notify,
}

#[derive(Default)]
struct State {
    /// The request's body, until it has ended or failed.
    unread: Option<Incoming>,
    /// What hyper has not taken of the response.
    chunks: VecDeque<Bytes>,
    /// Why the server no longer reads the request.
    stopped: Option<Failure>,
    /// Why both directions have failed.
    aborted: Option<StreamError>,
    /// Whether the service has dropped its end.
    has_ended: bool,
    /// Whether the service has written since the last [`Pipe::take_has_written`].
    has_written: bool,
    /// The service, waiting for a chunk of the request.
    reader: Option<Waker>,
    /// The service, waiting until it may write.
    writer: Option<Waker>,
    /// hyper, waiting for a chunk of the response.
    sender: Option<Waker>,
}

impl Pipe {
    pub(crate) fn new(body: Incoming) -> Arc<Self> {
        let state = State { unread: Some(body), ..State::default() };
        Arc::new(Self { state: Mutex::new(state), changed: Notify::new() })
    }

    /// Fails reading.
    pub(crate) fn stop(&self, failure: &Failure) {
        let mut state = self.state();
        state.stopped.get_or_insert_with(|| failure.clone());
        wake(&mut state.reader);
        self.changed.notify_waiters();
    }

    /// Fails both directions, and drops what is not sent yet.
    pub(crate) fn abort(&self, reason: &str) {
        let state = &mut *self.state();
        state.aborted.get_or_insert_with(|| StreamError(reason.to_owned()));
        state.chunks.clear();
        wake(&mut state.reader);
        wake(&mut state.writer);
        wake(&mut state.sender);
    }

    pub(crate) fn stopped(&self) -> Option<Failure> {
        self.state().stopped.clone()
    }

    /// Whether the service has completed the response, and no chunk of it is left.
    pub(crate) fn is_drained(&self) -> bool {
        let state = self.state();
        state.has_ended && state.chunks.is_empty() && state.aborted.is_none()
    }

    pub(crate) fn take_has_written(&self) -> bool {
        std::mem::take(&mut self.state().has_written)
    }

    pub(crate) fn take_unread(&self) -> Option<Incoming> {
        self.state().unread.take()
    }

    /// Completes when the pipe is stopped.
    pub(crate) async fn stopping(&self) -> Failure {
        self.wait(|state| state.stopped.clone()).await
    }

    /// Completes when the service has dropped its end.
    pub(crate) async fn ended(&self) {
        self.wait(|state| state.has_ended.then_some(())).await;
    }

    async fn wait<T>(&self, outcome: impl Fn(&State) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(outcome) = outcome(&self.state()) {
                return outcome;
            }
            changed.await;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The service's end of a pipe.
pub(crate) struct ServiceEnd {
    pipe: Arc<Pipe>,
    begin: Option<oneshot::Sender<Response>>,
    slot: Arc<Slot>,
    /// The result of a read that the service has not asked for yet, or the failure of an earlier one.
    read_ahead: Option<Result<Option<Bytes>, StreamError>>,
    read_stall: Stall,
    write_stall: Stall,
}

impl ServiceEnd {
    pub(crate) fn new(pipe: Arc<Pipe>, begin: oneshot::Sender<Response>, slot: Arc<Slot>, config: &Config) -> Self {
        let read_stall = Stall::new(config.idle_timeout);
        let write_stall = Stall::new(config.send_timeout);
        Self { pipe, begin: Some(begin), slot, read_ahead: None, read_stall, write_stall }
    }

    /// The next chunk of the request's body, or `None` at its end.
    fn poll_body(&self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, StreamError>> {
        let state = &mut *self.pipe.state();
        state.reader = Some(context.waker().clone());
        if let Some(error) = &state.aborted {
            return Poll::Ready(Err(error.clone()));
        }

        while let Some(body) = state.unread.as_mut().filter(|body| !body.is_end_stream()) {
            if let Some(failure) = &state.stopped {
                return Poll::Ready(Err(StreamError(failure.message.clone())));
            }
            match ready!(Pin::new(body).poll_frame(context)) {
                Some(Ok(frame)) => {
                    // Trailers and empty chunks are skipped.
                    if let Ok(chunk) = frame.into_data()
                        && !chunk.is_empty()
                    {
                        return Poll::Ready(Ok(Some(chunk)));
                    }
                }
                Some(Err(_)) => {
                    state.unread = None;
                    return Poll::Ready(Err(StreamError("the request body is cut off or malformed".to_owned())));
                }
                None => state.unread = None,
            }
        }
        Poll::Ready(Ok(None))
    }
}

impl Stream for ServiceEnd {
    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, StreamError>> {
        let read = match self.read_ahead.take().map_or_else(|| self.poll_body(context), Poll::Ready) {
            Poll::Ready(read) => read,
            Poll::Pending => {
                ready!(self.read_stall.poll(context));
                let failure = Failure::new(408, "the client has sent nothing for too long");
                self.pipe.stop(&failure);
                Err(StreamError(failure.message))
            }
        };
        self.read_stall.end();

        // Every later read fails in the same way.
        if let Err(error) = &read {
            self.read_ahead = Some(Err(error.clone()));
        }
        Poll::Ready(read)
    }

    fn begin(&mut self, response: Response) {
        // hyper sends `100 Continue` only if the body is polled before the response begins.
        if response.is_success() && self.read_ahead.is_none() {
            let reader = self.pipe.state().reader.clone().unwrap_or_else(|| Waker::noop().clone());
            if let Poll::Ready(read) = self.poll_body(&mut Context::from_waker(&reader)) {
                self.read_ahead = Some(read);
            }
        }

        // The receiver is gone only while the server shuts down.
        let _ = self.begin.take().expect("a response begins once").send(response);
    }

    fn poll_writable(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        let mut state = self.pipe.state();
        state.writer = Some(context.waker().clone());
        if let Some(error) = &state.aborted {
            return Poll::Ready(Err(error.clone()));
        }
        if state.chunks.is_empty() {
            self.write_stall.end();
            return Poll::Ready(Ok(()));
        }

        // `abort` takes the lock itself.
        drop(state);
        ready!(self.write_stall.poll(context));
        let reason = "the client has read nothing for too long";
        self.pipe.abort(reason);
        Poll::Ready(Err(StreamError(reason.to_owned())))
    }

    fn write(&mut self, chunk: Bytes) {
        assert!(self.begin.is_none(), "a response must begin before it is written to");
        let mut state = self.pipe.state();
        if state.aborted.is_none() && !chunk.is_empty() {
            state.chunks.push_back(self.slot.sending(chunk));
            state.has_written = true;
            wake(&mut state.sender);
        }
    }
}

impl Drop for ServiceEnd {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.pipe.abort("the service has failed");
        }
        let mut state = self.pipe.state();
        state.has_ended = true;
        wake(&mut state.sender);
        self.pipe.changed.notify_waiters();
    }
}

/// hyper's end of a pipe: the body of the response.
pub(crate) struct Chunks(Arc<Pipe>);

impl Chunks {
    pub(crate) fn new(pipe: Arc<Pipe>) -> Self {
        Self(pipe)
    }

    /// Puts a chunk before the others.
    pub(crate) fn after(self, first: Bytes) -> Self {
        if !first.is_empty() {
            self.0.state().chunks.push_front(first);
        }
        self
    }
}

impl Body for Chunks {
    type Data = Bytes;
    type Error = StreamError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, StreamError>>> {
        let mut state = self.0.state();
        if let Some(error) = &state.aborted {
            return Poll::Ready(Some(Err(error.clone())));
        }
        if let Some(chunk) = state.chunks.pop_front() {
            wake(&mut state.writer);
            return Poll::Ready(Some(Ok(Frame::data(chunk))));
        }
        state.sender = Some(context.waker().clone());
        if state.has_ended { Poll::Ready(None) } else { Poll::Pending }
    }
}

impl Drop for Chunks {
    fn drop(&mut self) {
        self.0.abort("the client has gone away");
    }
}

/// Limits one uninterrupted wait for the client.
struct Stall {
    limit: Duration,
    timer: Pin<Box<Sleep>>,
    is_waiting: bool,
}

impl Stall {
    fn new(limit: Duration) -> Self {
        Self { limit, timer: Box::pin(sleep(limit)), is_waiting: false }
    }

    /// Begins or continues a wait. Ready when it has taken too long.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if !self.is_waiting {
            self.is_waiting = true;
            self.timer.as_mut().reset(Instant::now() + self.limit);
        }
        self.timer.as_mut().poll(context)
    }

    fn end(&mut self) {
        self.is_waiting = false;
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
