//! The beginning of a connection to a listener with TLS. The core hears of the connection only when this has gone well.
//!
//! A handshake has a time limit, and rustls holds at most 64 KiB of it.

use std::future::poll_fn;
use std::io;
use std::time::Duration;

use highwater_client::tls::{self, Summary};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;

use super::stream::{Stream, TlsStream};
use super::wire::Wire;
use crate::host::Socket;
use crate::tls::ListenerTls;

/// Encrypted bytes that may wait for room in the socket: as many as one read of a file brings.
const UNSENT_BYTES_MAX: usize = 256 * 1024;

/// A connection that may be served.
#[derive(Debug)]
pub struct Greeted {
    /// Its bytes.
    pub stream: Stream,
    /// The subject of the certificate that the other end has proved to be its own.
    pub certificate: Option<String>,
}

/// Why a connection is not served. "It" is the other end.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// It has sent nothing at all, as a probe of the port does.
    #[error("it has sent nothing")]
    Silent,
    /// It has stopped halfway.
    #[error("it has not finished within ssl.handshake.timeout.ms={}", .0.as_millis())]
    TimedOut(Duration),
    /// It has left halfway.
    #[error("it has left before the end: it may not trust this listener's certificate")]
    Left,
    /// One of the two does not accept the other.
    #[error("{0}")]
    Refused(String),
}

impl Greeted {
    /// A connection to a listener without TLS.
    pub fn plain(socket: Socket) -> Self {
        Self { stream: Stream::Plain(socket), certificate: None }
    }
}

/// Answers the handshake of whoever has connected.
///
/// # Errors
/// It fails or takes too long.
pub async fn shake_hands(socket: Socket, listener: &ListenerTls) -> Result<Greeted, HandshakeError> {
    let (begun, limit) = (Instant::now(), listener.handshake_timeout);
    let mut wire = Wire::new(socket);
    let first = timeout(limit, poll_fn(|cx| wire.poll_ahead(cx).map_ok(|ahead| ahead.first().copied()))).await;
    let Ok(Ok(Some(_))) = first else { return Err(HandshakeError::Silent) };
    let acceptor = TlsAcceptor::from(listener.config.read());
    let accepting = acceptor.accept_with(wire, |tls| tls.set_buffer_limit(Some(UNSENT_BYTES_MAX)));
    let accepted = timeout(limit.saturating_sub(begun.elapsed()), accepting).await;
    let stream = accepted.map_err(|_| HandshakeError::TimedOut(limit))?.map_err(failed)?;
    let certificate = subject(&stream)?;
    Ok(Greeted { stream: Stream::Tls(Box::new(stream)), certificate })
}

fn subject(stream: &TlsStream) -> Result<Option<String>, HandshakeError> {
    let Some([own, ..]) = stream.get_ref().1.peer_certificates() else { return Ok(None) };
    let unreadable = || HandshakeError::Refused("the subject of its certificate cannot be read".to_owned());
    Summary::of(own).map(|summary| Some(summary.subject)).ok_or_else(unreadable)
}

fn failed(error: io::Error) -> HandshakeError {
    tls::error_in(&error).map_or(HandshakeError::Left, |error| HandshakeError::Refused(tls::explain(error)))
}
