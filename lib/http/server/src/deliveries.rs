//! Follows the responses of one connection that have a receipt, by what TCP shows of them.
//!
//! A response is received for good once it is written and acknowledged, and the client then sends more or closes in
//! order. A client that closes without having read all causes a reset instead.
//!
//! Deliberately absent: a client's cancellation of one HTTP/2 stream after its response has begun, which hyper hides.

use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use highwater_http::Delivery;
use tokio::net::TcpStream;

/// The bytes that a peer may have without having acknowledged them: two of the largest segments (RFC 9293, 3.8.6.3).
const DELAYED_ACK_BYTES_MAX: usize = 128 << 10;

/// The responses of one connection whose delivery is open, and what has happened to its socket.
#[derive(Default)]
pub(crate) struct Deliveries {
    open: Vec<Arc<Tracked>>,
    /// Whether the last write has waited or failed, so that hyper or TLS still has bytes to send.
    pub(crate) is_blocked: bool,
    /// Whether the socket has reported an error.
    pub(crate) is_reset: bool,
}

/// One response with a receipt.
pub(crate) struct Tracked {
    /// Whether hyper has dropped the body.
    is_released: AtomicBool,
    /// Whether the server ends TLS after it. A client that has read the response rarely reads that alert too.
    expects_reset: bool,
    /// The final state.
    outcome: OnceLock<Delivery>,
}

/// The body of a [`Tracked`] response.
struct Body {
    bytes: Bytes,
    response: Arc<Tracked>,
}

impl Deliveries {
    /// Follows the response that has this body.
    pub(crate) fn track(&mut self, body: &mut Bytes, expects_reset: bool) -> Arc<Tracked> {
        let response =
            Arc::new(Tracked { is_released: AtomicBool::new(false), expects_reset, outcome: OnceLock::new() });
        *body = Bytes::from_owner(Body { bytes: std::mem::take(body), response: Arc::clone(&response) });

        // Nobody asks about a response whose receipt is dropped.
        self.open.retain(|earlier| Arc::strong_count(earlier) > 1);
        self.open.push(Arc::clone(&response));
        response
    }

    /// Ends the responses that the client has, because it has sent bytes or closed its side.
    pub(crate) fn note_input(&mut self, stream: &TcpStream) {
        if self.open.is_empty() || self.is_blocked || self.is_reset || unacknowledged_bytes(stream) > 0 {
            return;
        }
        for response in self.open.extract_if(.., |response| response.is_released()) {
            response.end(Delivery::Received);
        }
    }

    /// The state of an open response.
    pub(crate) fn probe(&mut self, response: &Tracked, stream: &TcpStream) -> Delivery {
        self.is_reset |= !matches!(stream.take_error(), Ok(None));
        let is_written = response.is_released() && !self.is_blocked;
        let unacknowledged = unacknowledged_bytes(stream);

        if !self.is_reset {
            return if is_written && unacknowledged == 0 { Delivery::Received } else { Delivery::Pending };
        }
        if !is_written || unacknowledged > DELAYED_ACK_BYTES_MAX {
            return Delivery::Lost;
        }
        if response.expects_reset { Delivery::Received } else { Delivery::Reset }
    }

    /// Whether the client can still change the state of a response, once the server has stopped writing.
    pub(crate) fn awaits_client(&mut self, stream: &TcpStream) -> bool {
        self.is_reset |= !matches!(stream.take_error(), Ok(None));
        !self.open.is_empty() && !self.is_blocked && !self.is_reset
    }

    /// Ends all responses, because the socket is closed.
    pub(crate) fn close(&mut self, stream: &TcpStream) {
        for response in std::mem::take(&mut self.open) {
            let delivery = self.probe(&response, stream);
            response.end(if delivery == Delivery::Pending { Delivery::Lost } else { delivery });
        }
    }
}

impl Tracked {
    /// The final state, if there is one.
    pub(crate) fn outcome(&self) -> Option<Delivery> {
        self.outcome.get().copied()
    }

    fn is_released(&self) -> bool {
        self.is_released.load(Ordering::Relaxed)
    }

    fn end(&self, outcome: Delivery) {
        self.outcome.get_or_init(|| outcome);
    }
}

impl AsRef<[u8]> for Body {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        self.response.is_released.store(true, Ordering::Relaxed);
    }
}

/// Where a sandbox lacks the system call, only resets and failed writes show a loss.
fn unacknowledged_bytes(stream: &TcpStream) -> usize {
    highwater_os::unacknowledged_bytes(stream.as_fd()).unwrap_or(0)
}
