//! Runs a streamed request, and stops it when its connection is evicted or its credentials are no longer valid.
//!
//! A stream is stopped in two steps. Reading fails at once, and writing after a grace period, in which the service can
//! report the outcome of what it has read.

use std::sync::Arc;
use std::time::Duration;

use highwater_http::{Request, Response};
use highwater_security::Principal;
use hyper::body::Incoming;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::connection::Connection;
use crate::exchange::Exchange;
use crate::pipe::{Chunks, Pipe, ServiceEnd};
use crate::{Credentials, Failure, Rejection, Service};

/// How long a stopped stream may still be written to.
const STOP_GRACE: Duration = Duration::from_secs(1);
/// After this many attempts in a row that could not check its credentials, a stream is stopped.
const UNCHECKED_MAX: u32 = 3;

impl<S: Service> Connection<S> {
    pub(crate) async fn stream(&self, exchange: Exchange, request: Request, body: Incoming) {
        let credentials = self.credentials(&exchange.head);
        let principal = request.caller.principal.clone();
        let pipe = Pipe::new(body);
        let (begin, begun) = oneshot::channel();
        let end = ServiceEnd::new(Arc::clone(&pipe), begin, Arc::clone(&self.slot), &self.server.config);

        tokio::join!(
            self.server.service.stream(request, Box::new(end)),
            self.forward_head(exchange, begun, &pipe),
            self.supervise(&pipe, &credentials, &principal),
        );
        self.maybe_discard(pipe.take_unread());
    }

    async fn forward_head(&self, exchange: Exchange, begun: oneshot::Receiver<Response>, pipe: &Arc<Pipe>) {
        match (begun.await, pipe.stopped()) {
            (Ok(response), _) if response.is_success() && !pipe.is_drained() => {
                self.begin(exchange, response, Some(Chunks::new(Arc::clone(pipe))));
            }
            (Ok(response), None) => self.send_instead(exchange, response, pipe),
            (Ok(response), Some(_)) if response.is_success() => self.send_instead(exchange, response, pipe),
            // The service knows only that the stream has failed, and not the status for that.
            (_, Some(failure)) => self.send_instead(exchange, self.fail(&failure), pipe),
            (Err(_), None) => {
                self.send_instead(exchange, self.fail(&Failure::new(500, "the service has sent no response")), pipe);
            }
        }
    }

    /// Sends a complete response instead of a stream.
    fn send_instead(&self, exchange: Exchange, response: Response, pipe: &Pipe) {
        self.send(exchange, response, pipe.take_unread());
        pipe.abort("the response is complete");
    }

    /// Completes when the service has dropped the stream, or both directions have failed.
    async fn supervise(&self, pipe: &Pipe, credentials: &Credentials, principal: &Principal) {
        let Some(failure) = self.wait_for_failure(pipe, credentials, principal).await else { return };
        pipe.stop(&failure);
        if timeout(STOP_GRACE, pipe.ended()).await.is_err() {
            pipe.abort(&failure.message);
        }
    }

    /// Waits for a reason to stop the stream, and checks its credentials periodically. `None` if it ends first.
    async fn wait_for_failure(&self, pipe: &Pipe, credentials: &Credentials, principal: &Principal) -> Option<Failure> {
        let mut unchecked = 0;
        let failure = loop {
            tokio::select! {
                biased;
                () = pipe.ended() => return None,
                failure = pipe.stopping() => break failure,
                () = self.slot.evicted() => {
                    break Failure::new(503, "the server needs the connection for another client");
                }
                () = sleep(self.server.config.reauthentication_interval) => {}
            }

            // Over HTTP/1.1 only a write shows that the client has gone, and a quiet stream may never write again.
            if !pipe.take_has_written() && self.hangup.has_happened() {
                break Failure::new(408, "the stream is idle, and the client has closed its side of the connection");
            }

            match self.server.service.authenticate(credentials.clone(), self.address).await {
                Ok(current) if current == *principal => unchecked = 0,
                Ok(_) => break Failure::new(401, "the credentials now belong to another principal"),
                Err(Rejection::Unauthenticated(message)) => break Failure::new(401, message),
                Err(Rejection::Throttled(message) | Rejection::Unavailable(message)) => {
                    unchecked += 1;
                    if unchecked == UNCHECKED_MAX {
                        break Failure::new(503, format!("the credentials cannot be checked: {message}"));
                    }
                }
            }
        };
        Some(failure)
    }
}
