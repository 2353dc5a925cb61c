//! The server side of a TLS handshake. The core learns of a connection only after the handshake succeeds.
//!
//! A handshake has a timeout, and rustls buffers at most 64 KiB of it.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use highwater_client::tls::{self, RevocationCheck, Summary};
use rustls::Side;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;

use super::stream::{Stream, TlsStream};
use super::wire::Wire;
use crate::host::Socket;
use crate::tls::ListenerTls;
use crate::tls::cluster::{JoinHandler, Peer};

/// Encrypted bytes that may wait for the socket: as many as one file read returns.
const UNSENT_BYTES_MAX: usize = 256 * 1024;

/// The first byte of a TLS handshake. A frame that started with it would be 352 MiB long.
const HANDSHAKE_RECORD: u8 = 0x16;

/// The result of a successful handshake.
#[derive(Debug)]
pub enum HandshakeOutcome {
    /// A client or a node.
    Served(Established),
    /// A node that wants to join the cluster.
    Applicant {
        /// Its connection.
        stream: Box<TlsStream>,
        /// Its public key, proven by the handshake.
        public_key: Vec<u8>,
        /// The handler of its request.
        join_handler: Arc<JoinHandler>,
    },
}

/// A connection that may be served.
#[derive(Debug)]
pub struct Established {
    /// Its bytes.
    pub stream: Stream,
    /// Bytes that were already read from the stream.
    pub first: BytesMut,
    /// The subject of the peer's verified certificate.
    pub certificate: Option<String>,
    /// Present if the peer has presented a certificate.
    pub revocation: Option<RevocationCheck>,
}

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The peer sent nothing, as a port probe does.
    #[error("the peer sent nothing")]
    Silent,
    /// The peer stalled.
    #[error("the handshake did not finish within ssl.handshake.timeout.ms={}", .0.as_millis())]
    TimedOut(Duration),
    /// The peer disconnected.
    #[error("the peer disconnected during the handshake: it may not trust this listener's certificate")]
    Left,
    /// The peer's certificate is missing or not trusted.
    #[error("{0}")]
    Certificate(String),
    /// One side rejected the other.
    #[error("{0}")]
    Refused(String),
}

impl Established {
    /// A connection without TLS, of which `first` was read already.
    pub fn plain(socket: Socket, first: BytesMut) -> Self {
        Self { stream: Stream::Plain(socket), first, certificate: None, revocation: None }
    }
}

/// Accepts the TLS handshake of a new connection.
///
/// # Errors
/// It fails or takes too long.
pub async fn accept_tls(socket: Socket, listener: &ListenerTls) -> Result<HandshakeOutcome, HandshakeError> {
    let (begun, limit) = (Instant::now(), listener.handshake_timeout);
    let mut wire = Wire::new(socket);
    let first = timeout(limit, poll_fn(|cx| wire.poll_ahead(cx).map_ok(|ahead| ahead.first().copied()))).await;
    let Ok(Ok(Some(first))) = first else { return Err(HandshakeError::Silent) };
    if listener.takes_plaintext && first != HANDSHAKE_RECORD {
        let (socket, first) = wire.into_parts();
        return Ok(HandshakeOutcome::Served(Established::plain(socket, first)));
    }
    let acceptor = TlsAcceptor::from(listener.config.read());
    let accepting = acceptor.accept_with(wire, |tls| tls.set_buffer_limit(Some(UNSENT_BYTES_MAX)));
    let accepted = timeout(limit.saturating_sub(begun.elapsed()), accepting).await;
    identify(Box::new(accepted.map_err(|_| HandshakeError::TimedOut(limit))?.map_err(failed)?), listener)
}

/// A node that authenticates with its node key has no principal, so the core is given no certificate.
fn identify(stream: Box<TlsStream>, listener: &ListenerTls) -> Result<HandshakeOutcome, HandshakeError> {
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let revocation =
        (!chain.is_empty()).then(|| RevocationCheck::new(Arc::clone(&listener.revocations), chain, Side::Client));
    let certificate = match listener
        .join_handler
        .as_ref()
        .map(|join_handler| (join_handler, join_handler.verifier.identify(chain)))
    {
        None => subject(&stream)?,
        Some((_, Some(Peer::Node))) => None,
        Some((join_handler, Some(Peer::Applicant(public_key)))) => {
            return Ok(HandshakeOutcome::Applicant { stream, public_key, join_handler: Arc::clone(join_handler) });
        }
        Some((_, None)) => {
            return Err(HandshakeError::Refused("the node was unregistered during the handshake".to_owned()));
        }
    };
    Ok(HandshakeOutcome::Served(Established {
        stream: Stream::Tls(stream),
        first: BytesMut::new(),
        certificate,
        revocation,
    }))
}

fn subject(stream: &TlsStream) -> Result<Option<String>, HandshakeError> {
    let Some([own, ..]) = stream.get_ref().1.peer_certificates() else { return Ok(None) };
    let unreadable = || HandshakeError::Refused("cannot read the subject of the peer's certificate".to_owned());
    Summary::of(own).map(|summary| Some(summary.subject)).ok_or_else(unreadable)
}

fn failed(error: io::Error) -> HandshakeError {
    match tls::error_in(&error) {
        Some(error @ (rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented)) => {
            HandshakeError::Certificate(tls::explain(error))
        }
        Some(error) => HandshakeError::Refused(tls::explain(error)),
        None => HandshakeError::Left,
    }
}
