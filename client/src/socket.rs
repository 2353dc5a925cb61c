//! An outgoing connection to a broker, from a client or another broker.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::frame::{FrameError, FrameReader};
use highwater_base::ids::ConnectionId;
use highwater_base::limits::RESPONSE_BYTES_MAX;
use highwater_client_machine::Address;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::connector::{Connector, LinkError, Transport};
use crate::halves::{self, SendQueue};
use crate::read_ahead::{Chunk, ReadAhead};
use crate::tls::RevocationCheck;

/// How long to keep reading after a write fails, to receive a TLS alert.
const ALERT_WAIT: Duration = Duration::from_millis(100);

/// The first bytes of a TLS alert, in the position of a frame's length.
const ALERT_MARK: [u8; 2] = [0x15, 0x03];

/// Bytes that are read at once between large frames.
const READ_BYTES: usize = 64 * 1024;

/// Bytes per write of a large frame.
const PIECE_BYTES: usize = 256 * 1024;

/// Minimum interval between two [`Event::Progress`].
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// How often a link checks whether its server was revoked.
const REVOCATION_INTERVAL: Duration = Duration::from_secs(1);

/// The reason given when the peer closes a connection cleanly.
pub const HUNG_UP: &str = "the broker closed the connection";

/// What happens on a connection.
#[derive(Debug)]
pub enum Event {
    /// The connection is open.
    Connected,
    /// A whole response, without its length prefix.
    Frame(Bytes),
    /// Part of a large frame has been sent or received.
    Progress,
    /// The connection was lost, or could not be opened.
    Closed(String),
    /// The connection failed because of a TLS mismatch. Retrying cannot succeed until a configuration changes.
    Refused(String),
}

/// A connection, or an attempt; dropping it closes it.
///
/// # Examples
/// ```no_run
/// # use highwater_base::ids::ConnectionId;
/// # use highwater_client::{Connector, Link};
/// # use highwater_client_machine::Address;
/// # async fn example(address: Address, request: bytes::Bytes) -> Result<(), Box<dyn std::error::Error>> {
/// # use highwater_client::Event;
/// let (sender, mut events) = tokio::sync::mpsc::channel(16);
/// let link = Link::open(ConnectionId(1), address, Connector::default(), sender);
/// while let Some((_, event)) = events.recv().await {
///     match event {
///         Event::Connected => link.send(request.clone()),
///         Event::Frame(response) => println!("{} bytes", response.len()),
///         Event::Progress => {}
///         Event::Closed(reason) | Event::Refused(reason) => return Err(reason.into()),
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Link {
    frames: mpsc::UnboundedSender<Bytes>,
    task: AbortHandle,
}

type Events = mpsc::Sender<(ConnectionId, Event)>;

impl Link {
    /// Starts connecting.
    pub fn open(connection: ConnectionId, address: Address, connector: Connector, events: Events) -> Self {
        // The machine keeps few requests in flight, so the queue needs no bound of its own.
        let (frames, outgoing) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            let ended = async {
                let stream = connector.connect_over(&address, ReadAhead::new).await?;
                let check = connector.revocation_check(&stream);
                tokio::select! {
                    biased;
                    revoked = wait_for_revocation(check) => Err(revoked),
                    ended = run(connection, stream, outgoing, &events) => ended,
                }
            };
            let event = last_event(ended.await);
            // The receiver is gone once the session is dropped.
            let _ = events.send((connection, event)).await;
        });
        Self { frames, task: task.abort_handle() }
    }

    /// Queues a frame.
    pub fn send(&self, frame: Bytes) {
        // Fails only where the task has ended, which it reports itself.
        let _ = self.frames.send(frame);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn last_event(ended: Result<(), LinkError>) -> Event {
    match ended {
        Err(LinkError::Network(error)) if error.kind() != io::ErrorKind::UnexpectedEof => {
            Event::Closed(error.to_string())
        }
        // Few brokers send close_notify. Frames are length-prefixed, so truncation cannot go unnoticed.
        Ok(()) | Err(LinkError::Network(_)) => Event::Closed(HUNG_UP.to_owned()),
        Err(error @ (LinkError::Tls(_) | LinkError::NoTls | LinkError::OnlyTls)) => Event::Refused(error.to_string()),
    }
}

async fn wait_for_revocation(check: Option<RevocationCheck>) -> LinkError {
    let Some(check) = check else { return std::future::pending().await };
    while !check.is_revoked() {
        sleep(REVOCATION_INTERVAL).await;
    }
    LinkError::Tls("the peer's certificate or node key was revoked".to_owned())
}

async fn run(
    connection: ConnectionId,
    stream: Transport,
    outgoing: mpsc::UnboundedReceiver<Bytes>,
    events: &Events,
) -> Result<(), LinkError> {
    let _ = events.send((connection, Event::Connected)).await;
    match stream {
        Transport::Plain(stream) => {
            let queue = SendQueue::of(&stream);
            carry(connection, halves::split(stream), queue, outgoing, events).await
        }
        Transport::Tls(stream) => {
            let queue = SendQueue::of(stream.get_ref().0.get_ref());
            carry(connection, tokio::io::split(stream), queue, outgoing, events).await
        }
    }
}

async fn carry(
    connection: ConnectionId,
    (reader, writer): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
    queue: SendQueue,
    outgoing: mpsc::UnboundedReceiver<Bytes>,
    events: &Events,
) -> Result<(), LinkError> {
    let mut reading = pin!(read_frames(connection, reader, events));
    let failed = tokio::select! {
        biased;
        read = &mut reading => return read,
        written = write_frames(connection, writer, outgoing, queue, events) => match written {
            Ok(()) => return Ok(()),
            Err(error) => error,
        },
    };
    // In TLS 1.3 a server rejects a client certificate after the client's handshake has finished. Its alert is more
    // useful than a broken pipe.
    match timeout(ALERT_WAIT, reading).await {
        Ok(Err(rejection @ LinkError::Tls(_))) => Err(rejection),
        _ => Err(failed.into()),
    }
}

async fn read_frames(
    connection: ConnectionId,
    mut stream: impl AsyncRead + Unpin,
    events: &Events,
) -> Result<(), LinkError> {
    let mut frames = FrameReader::new(RESPONSE_BYTES_MAX);
    let mut progress = Progress::new(connection, events);
    loop {
        let chunk = poll_fn(|cx| Chunk::poll_read(&mut stream, cx, READ_BYTES)).await?;
        let mut rest = chunk.unread();
        if rest.is_empty() {
            return Ok(());
        }

        while let Some(frame) = frames.next(&mut rest).map_err(bad_frame)? {
            deliver(connection, frame, events).await;
        }
        drop(chunk);

        // The rest of a large frame goes straight to its place.
        while frames.missing() > 0 {
            let missing = frames.missing() as u64;
            if (&mut stream).take(missing).read_buf(frames.body_mut()).await? == 0 {
                return Ok(());
            }
            match frames.take_whole() {
                Some(frame) => deliver(connection, frame, events).await,
                None => progress.report().await,
            }
        }
    }
}

fn bad_frame(error: FrameError) -> LinkError {
    match error {
        FrameError::TooLarge { len, .. } if len.to_be_bytes().starts_with(&ALERT_MARK) => LinkError::OnlyTls,
        FrameError::TooLarge { .. } | FrameError::TooEarly(_) | FrameError::Negative(_) => {
            LinkError::Network(io::Error::other(error))
        }
    }
}

async fn deliver(connection: ConnectionId, frame: Bytes, events: &Events) {
    let _ = events.send((connection, Event::Frame(frame))).await;
}

async fn write_frames(
    connection: ConnectionId,
    mut stream: impl AsyncWrite + Unpin,
    mut outgoing: mpsc::UnboundedReceiver<Bytes>,
    queue: SendQueue,
    events: &Events,
) -> io::Result<()> {
    let mut progress = Progress::new(connection, events);
    // The kernel takes megabytes at once, which a slow link then carries for seconds.
    let mut unacknowledged = 0;
    loop {
        tokio::select! {
            biased;
            frame = outgoing.recv() => {
                let Some(frame) = frame else { return Ok(()) };
                for piece in frame.chunks(PIECE_BYTES) {
                    stream.write_all(piece).await?;
                    stream.flush().await?;
                    progress.report().await;
                }
                if frame.len() > PIECE_BYTES {
                    unacknowledged = queue.unacknowledged_bytes();
                }
            }
            () = sleep(PROGRESS_INTERVAL), if unacknowledged > 0 => {
                let before = std::mem::replace(&mut unacknowledged, queue.unacknowledged_bytes());
                if unacknowledged < before {
                    progress.report().await;
                }
            }
        }
    }
}

/// Reports progress on a slow frame, at a limited rate.
struct Progress<'a> {
    connection: ConnectionId,
    events: &'a Events,
    reported_at: Instant,
}

impl<'a> Progress<'a> {
    fn new(connection: ConnectionId, events: &'a Events) -> Self {
        Self { connection, events, reported_at: Instant::now() }
    }

    async fn report(&mut self) {
        if self.reported_at.elapsed() >= PROGRESS_INTERVAL {
            self.reported_at = Instant::now();
            let _ = self.events.send((self.connection, Event::Progress)).await;
        }
    }
}
