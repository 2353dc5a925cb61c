//! The beginning of a connection to a listener with TLS. The core hears of the connection only when this has gone well.
//!
//! A handshake has a time limit, and rustls holds at most 64 KiB of it.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use highwater_client::tls::{self, Summary};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;

use super::stream::{Stream, TlsStream};
use super::wire::Wire;
use crate::host::Socket;
use crate::tls::ListenerTls;
use crate::tls::cluster::{Desk, Pass, Visitor};

/// Encrypted bytes that may wait for room in the socket: as many as one read of a file brings.
const UNSENT_BYTES_MAX: usize = 256 * 1024;

/// The first byte of TLS. A frame that began so would have 352 MiB.
const HANDSHAKE_RECORD: u8 = 0x16;

/// What a handshake has brought.
#[derive(Debug)]
pub enum Shaken {
    /// A client or a node.
    Served(Greeted),
    /// A machine that wants to become a node.
    Applicant {
        /// Its connection.
        stream: Box<TlsStream>,
        /// The key that it has proved to have.
        public_key: Vec<u8>,
        /// Who hears it.
        desk: Arc<Desk>,
    },
}

/// A connection that may be served.
#[derive(Debug)]
pub struct Greeted {
    /// Its bytes.
    pub stream: Stream,
    /// Those that were taken from the stream already.
    pub first: BytesMut,
    /// The subject of the certificate that the other end has proved to be its own.
    pub certificate: Option<String>,
    /// What it has come in by, if it is a node with a key of the cluster.
    pub pass: Option<Pass>,
}

/// Why a connection is not served. "It" is the other end.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// It has sent nothing at all, as a probe of the port does.
    #[error("the peer sent nothing")]
    Silent,
    /// It has stopped halfway.
    #[error("the handshake did not finish within ssl.handshake.timeout.ms={}", .0.as_millis())]
    TimedOut(Duration),
    /// It has left halfway.
    #[error("the peer disconnected during the handshake: it may not trust this listener's certificate")]
    Left,
    /// One of the two does not accept the other.
    #[error("{0}")]
    Refused(String),
}

impl Greeted {
    /// A connection without TLS, of which `first` was read already.
    pub fn plain(socket: Socket, first: BytesMut) -> Self {
        Self { stream: Stream::Plain(socket), first, certificate: None, pass: None }
    }
}

/// Answers the handshake of whoever has connected.
///
/// # Errors
/// It fails or takes too long.
pub async fn shake_hands(socket: Socket, listener: &ListenerTls) -> Result<Shaken, HandshakeError> {
    let (begun, limit) = (Instant::now(), listener.handshake_timeout);
    let mut wire = Wire::new(socket);
    let first = timeout(limit, poll_fn(|cx| wire.poll_ahead(cx).map_ok(|ahead| ahead.first().copied()))).await;
    let Ok(Ok(Some(first))) = first else { return Err(HandshakeError::Silent) };
    if listener.takes_plaintext && first != HANDSHAKE_RECORD {
        let (socket, first) = wire.into_parts();
        return Ok(Shaken::Served(Greeted::plain(socket, first)));
    }
    let acceptor = TlsAcceptor::from(listener.config.read());
    let accepting = acceptor.accept_with(wire, |tls| tls.set_buffer_limit(Some(UNSENT_BYTES_MAX)));
    let accepted = timeout(limit.saturating_sub(begun.elapsed()), accepting).await;
    identify(Box::new(accepted.map_err(|_| HandshakeError::TimedOut(limit))?.map_err(failed)?), listener)
}

/// A node that has a key of the cluster is no principal of its own: the core hears of no certificate.
fn identify(stream: Box<TlsStream>, listener: &ListenerTls) -> Result<Shaken, HandshakeError> {
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let (certificate, pass) = match listener.desk.as_ref().map(|desk| (desk, desk.door.visitor(chain))) {
        None => (subject(&stream)?, None),
        Some((_, Some(Visitor::Node(pass)))) => (None, Some(pass)),
        Some((desk, Some(Visitor::Applicant(public_key)))) => {
            return Ok(Shaken::Applicant { stream, public_key, desk: Arc::clone(desk) });
        }
        Some((_, None)) => {
            return Err(HandshakeError::Refused("the node was unregistered during the handshake".to_owned()));
        }
    };
    Ok(Shaken::Served(Greeted { stream: Stream::Tls(stream), first: BytesMut::new(), certificate, pass }))
}

fn subject(stream: &TlsStream) -> Result<Option<String>, HandshakeError> {
    let Some([own, ..]) = stream.get_ref().1.peer_certificates() else { return Ok(None) };
    let unreadable = || HandshakeError::Refused("cannot read the subject of the peer's certificate".to_owned());
    Summary::of(own).map(|summary| Some(summary.subject)).ok_or_else(unreadable)
}

fn failed(error: io::Error) -> HandshakeError {
    tls::error_in(&error).map_or(HandshakeError::Left, |error| HandshakeError::Refused(tls::explain(error)))
}
