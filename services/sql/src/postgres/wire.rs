//! The messages of one connection, with or without TLS.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use pgwire::messages::response::{ErrorResponse, NoticeResponse};
use pgwire::messages::{
    DecodeContext, PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend, ProtocolVersion,
    SslNegotiationMetaMessage,
};
use rustls::{ServerConfig, ServerConnection};

/// The limit on an incoming message. `pgwire` alone would accept a gigabyte.
const MESSAGE_BYTES_MAX: usize = 4 << 20;
const FLUSH_BYTES: usize = 64 << 10;
/// The time in which a new connection must authenticate.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a write waits for the client to read.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an authenticated connection may be idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(8 * 3600);

/// The codes of errors and notices, from appendix A of PostgreSQL's manual.
pub(super) mod sqlstate {
    pub const SUCCESSFUL_COMPLETION: &str = "00000";
    pub const PROTOCOL_VIOLATION: &str = "08P01";
    pub const INVALID_AUTHORIZATION: &str = "28000";
    pub const INVALID_PASSWORD: &str = "28P01";
    pub const SYNTAX_OR_ACCESS_ERROR: &str = "42000";
    pub const TOO_MANY_CONNECTIONS: &str = "53300";
    pub const PROGRAM_LIMIT_EXCEEDED: &str = "54000";
    pub const QUERY_CANCELED: &str = "57014";
    pub const CANNOT_CONNECT_NOW: &str = "57P03";
}

pub(super) struct Wire {
    socket: TcpStream,
    tls: Option<ServerConnection>,
    context: DecodeContext,
    input: BytesMut,
    output: BytesMut,
    /// When the client must have authenticated; `None` once it has.
    deadline: Option<Instant>,
}

impl Wire {
    pub fn new(socket: TcpStream) -> io::Result<Self> {
        socket.set_nonblocking(false).and(socket.set_nodelay(true))?;
        socket.set_read_timeout(Some(START_TIMEOUT)).and(socket.set_write_timeout(Some(SEND_TIMEOUT)))?;
        let context = DecodeContext::new(ProtocolVersion::PROTOCOL3_0);
        let deadline = Some(Instant::now() + START_TIMEOUT);
        Ok(Self { socket, tls: None, context, input: BytesMut::new(), output: BytesMut::new(), deadline })
    }

    pub fn authenticated(&mut self) -> io::Result<()> {
        self.deadline = None;
        self.socket.set_read_timeout(Some(IDLE_TIMEOUT))
    }

    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Responds to a request for encryption. Bytes that came with it could be another's, and are refused
    /// (CVE-2021-23214).
    pub fn negotiate(&mut self, tls: Option<Arc<ServerConfig>>) -> io::Result<()> {
        if !self.input.is_empty() || self.has_tls() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        self.socket.write_all(if tls.is_some() { b"S" } else { b"N" })?;
        let without_http = |config: Arc<ServerConfig>| {
            let mut config = ServerConfig::clone(&config);
            config.alpn_protocols = vec![b"postgresql".to_vec()];
            ServerConnection::new(Arc::new(config))
        };
        self.tls = tls.map(without_http).transpose().map_err(io::Error::other)?;
        Ok(())
    }

    /// Returns the client's next message. Buffered output is flushed before any wait.
    pub fn receive(&mut self) -> io::Result<Frontend> {
        loop {
            if let Some(message) = Frontend::decode(&mut self.input, &self.context).map_err(io::Error::other)? {
                self.context.awaiting_frontend_ssl &=
                    !matches!(message, Frontend::SslNegotiation(SslNegotiationMetaMessage::None));
                self.context.awaiting_frontend_startup &= !matches!(message, Frontend::Startup(_));
                return Ok(message);
            }

            if self.input.len() > MESSAGE_BYTES_MAX || self.deadline.is_some_and(|deadline| deadline < Instant::now()) {
                self.end(sqlstate::PROGRAM_LIMIT_EXCEEDED, "the message is too long, or too slow")?;
                return Err(io::ErrorKind::InvalidData.into());
            }
            self.flush()?;
            self.read_chunk()?;
        }
    }

    fn read_chunk(&mut self) -> io::Result<()> {
        let mut chunk = [0; 16 << 10];
        let outcome = match &mut self.tls {
            Some(tls) => rustls::Stream::new(tls, &mut self.socket).read(&mut chunk),
            None => self.socket.read(&mut chunk),
        };
        match outcome {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(len) => self.input.extend(&chunk[..len]),
            // Linux interrupts a read with a timeout when a stopped process continues.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    pub fn send(&mut self, message: Backend) -> io::Result<()> {
        message.encode(&mut self.output).map_err(io::Error::other)?;
        if self.output.len() >= FLUSH_BYTES { self.flush() } else { Ok(()) }
    }

    pub fn flush(&mut self) -> io::Result<()> {
        let output = self.output.split();
        let written = match &mut self.tls {
            _ if output.is_empty() => Ok(()),
            Some(tls) => {
                let mut stream = rustls::Stream::new(tls, &mut self.socket);
                stream.write_all(&output).and_then(|()| stream.flush())
            }
            None => self.socket.write_all(&output),
        };

        // A message may have been sent in part, so nothing can follow it.
        if written.is_err() {
            _ = self.socket.shutdown(Shutdown::Both);
        }
        written
    }

    /// Whether bytes of a further message have been read.
    pub fn has_input(&self) -> bool {
        !self.input.is_empty()
    }

    /// Whether the client has closed the connection. It reads ahead, since a `Terminate` may come before the end.
    pub fn is_closed(&mut self) -> bool {
        let mut outcome = self.socket.set_nonblocking(true);
        while outcome.is_ok() && self.input.len() <= MESSAGE_BYTES_MAX {
            outcome = self.read_chunk();
        }
        self.socket.set_nonblocking(false).and(outcome).is_err_and(|error| error.kind() != io::ErrorKind::WouldBlock)
    }

    pub fn error(&mut self, code: &str, message: &str) -> io::Result<()> {
        self.send(Backend::ErrorResponse(ErrorResponse::new(fields("ERROR", code, message))))
    }

    pub fn notice(&mut self, message: &str) -> io::Result<()> {
        self.send(Backend::NoticeResponse(NoticeResponse::new(fields(
            "NOTICE",
            sqlstate::SUCCESSFUL_COMPLETION,
            message,
        ))))
    }

    /// Sends the error that ends the connection.
    pub fn end(&mut self, code: &str, message: &str) -> io::Result<()> {
        self.send(Backend::ErrorResponse(ErrorResponse::new(fields("FATAL", code, message))))
            .and_then(|()| self.flush())
    }
}

fn fields(severity: &str, code: &str, message: &str) -> Vec<(u8, String)> {
    let message = message[..message.floor_char_boundary(16 << 10)].replace('\0', " ");
    vec![(b'S', severity.to_owned()), (b'V', severity.to_owned()), (b'C', code.to_owned()), (b'M', message)]
}
