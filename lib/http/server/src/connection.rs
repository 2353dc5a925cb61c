//! One connection: the TLS handshake, then HTTP/1.1 or HTTP/2, whichever the client speaks.

use std::net::IpAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::body::SMALL_BODY_BYTES_MAX;
use crate::slots::Slot;
use crate::socket::{Hangup, Socket};
use crate::{Config, Server, Service};

/// The smallest read buffer that hyper accepts.
const HEAD_BYTES_MIN: u32 = 8 << 10;

/// What the requests of one connection share.
pub(crate) struct Connection<S> {
    pub(crate) server: Rc<Server<S>>,
    pub(crate) address: IpAddr,
    pub(crate) certificates: Arc<[CertificateDer<'static>]>,
    pub(crate) slot: Arc<Slot>,
    pub(crate) hangup: Hangup,
    pub(crate) has_tls: bool,
}

/// Serves a connection until it closes. Its errors are the client's, and are not reported.
pub(crate) async fn serve<S: Service>(server: Rc<Server<S>>, stream: TcpStream, address: IpAddr, slot: Arc<Slot>) {
    if stream.set_nodelay(true).is_err() {
        return;
    }

    let (socket, hangup) = Socket::new(stream);
    serve_requests(Rc::clone(&server), socket.clone(), hangup, address, Arc::clone(&slot)).await;

    // The slot stays taken while the socket lingers, so an eviction cuts that short.
    let evicted = async {
        slot.evicted().await;
        slot.overdue(&server.config).await;
    };
    tokio::select! {
        _ = timeout(server.config.send_timeout, socket.linger()) => {}
        () = evicted => {}
    }
}

async fn serve_requests<S: Service>(
    server: Rc<Server<S>>,
    stream: Socket,
    hangup: Hangup,
    address: IpAddr,
    slot: Arc<Slot>,
) {
    let Some(tls) = server.service.tls() else {
        let certificates = Arc::default();
        return Connection { server, address, certificates, slot, hangup, has_tls: false }.run(stream).await;
    };

    let mut tls = Arc::unwrap_or_clone(tls);
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let handshake = timeout(server.config.handshake_timeout, TlsAcceptor::from(Arc::new(tls)).accept(stream));
    let outcome = tokio::select! {
        outcome = handshake => outcome,
        () = slot.closing(&server.config) => return,
    };
    let Ok(Ok(stream)) = outcome else { return };

    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default().into();
    Connection { server, address, certificates, slot, hangup, has_tls: true }.run(stream).await;
}

impl<S: Service> Connection<S> {
    async fn run(self, stream: impl AsyncRead + AsyncWrite + Unpin + 'static) {
        let this = Rc::new(self);
        let config = &this.server.config;
        // Each request has its own task, because hyper drops the future of a request that the client has cancelled.
        let service = service_fn(|request| {
            let (reply, response) = oneshot::channel();
            tokio::task::spawn_local(Rc::clone(&this).exchange(request, reply));
            response
        });
        let protocols = protocols(config);
        let mut connection = pin!(protocols.serve_connection(TokioIo::new(stream), service));

        tokio::select! {
            biased;
            _ = connection.as_mut() => return,
            () = this.slot.closing(config) => connection.as_mut().graceful_shutdown(),
        }

        // Requests in progress get a limited time to finish.
        tokio::select! {
            _ = connection => {}
            () = this.slot.overdue(config) => {}
        }
    }
}

fn protocols(config: &Config) -> Builder<TokioExecutor> {
    let head_bytes_max = config.head_bytes_max.max(HEAD_BYTES_MIN);
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .keep_alive(config.keep_alive)
        .half_close(true)
        .title_case_headers(true)
        .max_buf_size(head_bytes_max as usize)
        // hyper's timeout cannot tell a new connection from an idle one: `Slot` has both.
        .header_read_timeout(None);
    builder
        .http2()
        .max_concurrent_streams(u32::from(config.streams_max))
        .max_header_list_size(head_bytes_max)
        .initial_stream_window_size(SMALL_BODY_BYTES_MAX)
        // Streams that wait for the body budget must not use up the window of the stream that they are waiting for.
        .initial_connection_window_size(SMALL_BODY_BYTES_MAX * u32::from(config.streams_max));
    builder
}
