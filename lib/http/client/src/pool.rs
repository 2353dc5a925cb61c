//! The asynchronous transport: HTTP/1.1 on `hyper`, with connections that are kept for the next request.
//!
//! Invariant: a request is not repeated once any of it may have been sent.
//!
//! Deliberately absent: name resolution, TLS and timeouts, which are the caller's; proxies.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Body;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::AbortHandle;

/// The most idle connections to one server, by default.
const IDLE_MAX: usize = 8;

/// The idle connections to each server. Requests with equal values of `Server` share them. `B` is the
/// type of their bodies.
#[derive(Debug)]
pub struct Pool<Server, B = Full<Bytes>> {
    idle: Mutex<BTreeMap<Server, Vec<Connection<B>>>>,
    idle_max: usize,
}

/// Dropping it closes the socket and frees the request, even if the server has stopped reading.
#[derive(Debug)]
struct Connection<B> {
    sender: SendRequest<B>,
    driver: AbortHandle,
}

/// Why a request has no complete response. `E` is the error of the function that connects.
#[derive(Debug, thiserror::Error)]
pub enum SendError<E> {
    /// No connection can be opened. Nothing was sent.
    #[error("{0}")]
    Connect(E),
    /// HTTP cannot be started on a new connection. Nothing was sent.
    #[error("{0}")]
    Handshake(hyper::Error),
    /// The connection has failed before the head of the response. The server may have received the request.
    #[error("{0}")]
    Request(hyper::Error),
    /// The body of the response is incomplete or too large.
    #[error("{0}")]
    Body(Box<dyn std::error::Error + Send + Sync>),
}

impl<Server: Clone + Ord, B> Pool<Server, B>
where
    B: Body<Data = Bytes, Error: std::error::Error + Send + Sync> + Send + 'static,
{
    /// A pool that keeps up to `idle_max` connections to each server.
    pub fn new(idle_max: usize) -> Self {
        Self { idle: Mutex::default(), idle_max }
    }

    /// Sends a request that has a `Host` header and a URI without a host. Any status is a success.
    ///
    /// `connect` opens a connection to `server`. It is awaited only if no idle connection takes the request.
    ///
    /// # Errors
    /// There is no complete response with a body of at most `response_bytes_max`.
    pub async fn send<E>(
        &self,
        server: &Server,
        connect: impl Future<Output = Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static, E>>,
        request: Request<impl Into<B>>,
        response_bytes_max: usize,
    ) -> Result<Response<Bytes>, SendError<E>> {
        let mut request = request.map(Into::into);
        let (connection, response) = loop {
            let Some(mut connection) = self.take(server) else {
                let stream = connect.await.map_err(SendError::Connect)?;
                let mut connection = Self::handshake(stream).await.map_err(SendError::Handshake)?;
                let response = connection.sender.send_request(request).await.map_err(SendError::Request)?;
                break (connection, response);
            };

            // The server may close an idle connection at any moment.
            if connection.sender.ready().await.is_err() {
                continue;
            }
            match connection.sender.try_send_request(request).await {
                Ok(response) => break (connection, response),
                Err(mut error) => match error.take_message() {
                    Some(unsent) => request = unsent,
                    None => return Err(SendError::Request(error.into_error())),
                },
            }
        };

        let (head, body) = response.into_parts();
        let body = Limited::new(body, response_bytes_max).collect().await.map_err(SendError::Body)?;
        self.put_back(server, connection);
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    async fn handshake(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> hyper::Result<Connection<B>> {
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
        let mut connection = Connection { sender, driver: tokio::spawn(driver).abort_handle() };

        // If the connection has failed already, its first request reports that.
        _ = connection.sender.ready().await;
        Ok(connection)
    }

    fn take(&self, server: &Server) -> Option<Connection<B>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).get_mut(server)?.pop()
    }

    fn put_back(&self, server: &Server, connection: Connection<B>) {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        // Servers that have gone would otherwise accumulate.
        idle.retain(|_, connections| connections.iter().any(|connection| !connection.sender.is_closed()));

        let connections = idle.entry(server.clone()).or_default();
        if connections.len() < self.idle_max {
            connections.push(connection);
        }
    }
}

impl<Server> Default for Pool<Server> {
    fn default() -> Self {
        Self { idle: Mutex::default(), idle_max: IDLE_MAX }
    }
}

impl<B> Drop for Connection<B> {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream};

    use super::*;

    const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

    /// A connection in memory that has one response for each request, and closes after the last.
    async fn scripted(responses: &'static [&str]) -> Result<DuplexStream, ()> {
        if responses.is_empty() {
            return Err(());
        }

        let (client, server) = tokio::io::duplex(1024);
        tokio::spawn(async move {
            let mut lines = BufReader::new(server).lines();
            for response in responses {
                while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
                lines.get_mut().write_all(response.as_bytes()).await.unwrap();
            }
        });
        Ok(client)
    }

    async fn send(pool: &Pool<char>, server: char, responses: &'static [&str]) -> Result<Bytes, SendError<()>> {
        pool.send(&server, scripted(responses), Request::new(Bytes::new()), 2).await.map(Response::into_body)
    }

    #[tokio::test]
    async fn a_connection_is_reused_for_its_server_until_it_closes() {
        let pool = Pool::default();
        assert_eq!(send(&pool, 'a', &[OK, OK]).await.unwrap(), "ok");
        assert!(matches!(send(&pool, 'b', &[]).await, Err(SendError::Connect(()))));
        assert_eq!(send(&pool, 'a', &[]).await.unwrap(), "ok");
        assert!(matches!(send(&pool, 'a', &[]).await, Err(SendError::Connect(()))));
    }

    #[tokio::test]
    async fn a_request_that_was_sent_is_not_repeated() {
        let pool = Pool::default();
        send(&pool, 'a', &[OK, ""]).await.unwrap();
        assert!(matches!(send(&pool, 'a', &[OK]).await, Err(SendError::Request(_))));
    }

    #[tokio::test]
    async fn a_response_over_the_limit_is_an_error() {
        let outcome = send(&Pool::default(), 'a', &["HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nbig"]).await;
        assert!(matches!(outcome, Err(SendError::Body(_))));
    }
}
