//! An HTTP proxy. It forwards plain requests, and tunnels TLS (RFC 9110, section 9.3.6).

use std::io;

use highwater_http_client::{Credentials, Origin};
use highwater_remote::store::StoreError;
use http::{HeaderValue, StatusCode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::errors;
use super::socket::Socket;
use crate::OpenError;

const KEY: &str = "remote.storage.s3.proxy.url";
const RESPONSE_BYTES_MAX: usize = 16 << 10;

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

        // What follows the head belongs to TLS.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && head.len() < RESPONSE_BYTES_MAX {
            head.push(socket.read_u8().await?);
        }
        let status = head.split(u8::is_ascii_whitespace).nth(1).unwrap_or_default();
        StatusCode::from_bytes(status).map_err(io::Error::other)
    }
}
