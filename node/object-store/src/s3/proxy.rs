//! An HTTP proxy. It forwards plain requests, and tunnels TLS (RFC 9110, section 9.3.6).

use std::io;

use highwater_http_client::{Credentials, Origin};
use highwater_remote::store::StoreError;
use http::{HeaderValue, StatusCode};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};

use super::errors;
use super::socket::Socket;
use crate::OpenError;

const KEY: &str = "remote.storage.s3.proxy.url";
const RESPONSE_BYTES_MAX: u64 = 16 << 10;
const RESPONSE_HEADERS_MAX: usize = 128;

/// The value of `remote.storage.s3.proxy.url`.
#[derive(Clone, Debug)]
pub(super) struct Proxy {
    pub server: Origin,
    pub authorization: Option<HeaderValue>,
}

impl Proxy {
    /// The user and the password are taken literally, without percent-decoding. They may contain `/` or `#`, so only
    /// the rest is parsed as a URI.
    pub(super) fn parse(url: &str) -> Result<Self, OpenError> {
        let invalid = || OpenError::invalid(KEY, "it must be http://HOST:PORT or http://USER:PASSWORD@HOST:PORT");
        let rest = url.strip_prefix("http://").ok_or_else(invalid)?;
        let (user, address) = rest.rsplit_once('@').map_or((None, rest), |(user, address)| (Some(user), address));

        let uri = format!("http://{address}").parse().map_err(|_| invalid())?;
        let authorization = user.map(|user| Credentials::user_info(user).header_value().expect("it is base64"));
        Ok(Self { server: Origin::of(&uri).map_err(|_| invalid())?, authorization })
    }

    /// Turns a connection to the proxy into one to `target`.
    pub(super) async fn open_tunnel(&self, socket: &mut Socket, target: &Origin) -> Result<(), StoreError> {
        let name = format!("the proxy {}", self.server);
        match self.request_tunnel(socket, target).await {
            Ok(status) if status.is_success() => Ok(()),
            Ok(status) => Err(errors::of_response(&name, status, &[])),
            Err(error) => Err(StoreError::Unavailable(format!("{name} has opened no tunnel: {error}"))),
        }
    }

    async fn request_tunnel(&self, socket: &mut Socket, target: &Origin) -> io::Result<StatusCode> {
        let mut request = format!("CONNECT {target} HTTP/1.1\r\nhost: {target}\r\n").into_bytes();
        if let Some(value) = &self.authorization {
            request.extend([b"proxy-authorization: ", value.as_bytes(), b"\r\n"].concat());
        }
        request.extend(b"\r\n");
        socket.write_all(&request).await?;
        read_status(socket).await
    }
}

/// Reads the head of a response. Nothing of the tunnel can follow it yet, since in TLS the client sends first.
async fn read_status(socket: impl AsyncRead + Unpin) -> io::Result<StatusCode> {
    let mut socket = socket.take(RESPONSE_BYTES_MAX);
    let mut head = Vec::new();
    while socket.read_buf(&mut head).await? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; RESPONSE_HEADERS_MAX];
        let mut response = httparse::Response::new(&mut headers);
        if response.parse(&head).map_err(io::Error::other)?.is_complete() {
            return StatusCode::from_u16(response.code.unwrap_or_default()).map_err(io::Error::other);
        }
    }
    Err(io::Error::other("its response is incomplete or too long"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_complete_head_of_http_has_a_status() {
        for (first, second, expected) in [
            ("HTTP/1.1 200 Connection est", "ablished\r\nvia: a\r\n\r\n", Some(200)),
            ("HTTP/1.0 407 No\r\n", "\r\nA body", Some(407)),
            ("HTTP/1.1 200 OK\r\n", "", None),
            ("SMTP 200 ready\r\n", "\r\n", None),
        ] {
            let status = read_status(first.as_bytes().chain(second.as_bytes())).await;
            assert_eq!(status.ok().map(|status| status.as_u16()), expected, "{first}");
        }
    }
}
