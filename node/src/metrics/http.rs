//! A minimal HTTP server for scrapers and probes: one GET per connection, with a text response.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use slog::{Logger, error};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

/// Connections that are served at once; more wait to be accepted.
const CONNECTIONS_MAX: usize = 16;
/// How long a request may take to arrive.
const REQUEST_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long a response may take to be built and sent.
const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(30);
/// Bytes of a request.
const REQUEST_BYTES_MAX: usize = 16 * 1024;
/// Its headers.
const HEADERS_MAX: usize = 100;
/// The wait after a connection could not be accepted, as for want of descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

pub(super) const NOT_FOUND: &str = "404 Not Found";
pub(super) const UNAVAILABLE: &str = "503 Service Unavailable";

/// A response.
pub(super) struct Response {
    status: &'static str,
    text: String,
}

impl Response {
    pub(super) fn ok(text: String) -> Self {
        Self { status: "200 OK", text }
    }

    pub(super) fn error(status: &'static str, reason: &str) -> Self {
        Self { status, text: format!("{reason}\n") }
    }
}

/// Responds to each request with the result of `respond` for its path and query.
pub(super) async fn serve<F: Future<Output = Response>>(
    listener: std::net::TcpListener,
    log: Logger,
    respond: impl Fn(String) -> F + Clone + 'static,
) {
    let listener = match TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(failure) => return error!(log, "cannot serve metrics: {}", failure),
    };
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(place) = Arc::clone(&places).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY).await;
            continue;
        };
        let respond = respond.clone();
        tokio::task::spawn_local(async move {
            // A slow or disconnected client is not the broker's error.
            let _ = tokio::time::timeout(RESPONSE_WAIT_MAX, converse(stream, respond)).await;
            drop(place);
        });
    }
}

async fn converse<F: Future<Output = Response>>(
    mut stream: TcpStream,
    respond: impl Fn(String) -> F,
) -> io::Result<()> {
    let Response { status, text } = match tokio::time::timeout(REQUEST_WAIT_MAX, read_target(&mut stream)).await?? {
        Ok(target) => respond(target).await,
        Err(error) => error,
    };
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\nX-Content-Type-Options: nosniff\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n",
        text.len()
    );
    stream.write_all(&[head.as_bytes(), text.as_bytes()].concat()).await?;
    stream.shutdown().await
}

/// The request target, or an error response.
async fn read_target(stream: &mut TcpStream) -> io::Result<Result<String, Response>> {
    let (mut bytes, mut len) = (vec![0; REQUEST_BYTES_MAX], 0);
    while len < bytes.len() {
        match stream.read(&mut bytes[len..]).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => len += read,
        }
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        return Ok(match request.parse(&bytes[..len]) {
            Ok(httparse::Status::Partial) => continue,
            Ok(_) if request.method == Some("GET") => Ok(request.path.unwrap_or_default().to_owned()),
            Ok(_) => Err(Response::error("501 Not Implemented", "only GET is supported")),
            Err(error) => Err(Response::error("400 Bad Request", &format!("malformed HTTP request: {error}"))),
        });
    }
    Ok(Err(Response::error("431 Request Header Fields Too Large", "the request exceeds 16 KiB")))
}
