//! The server on loopback sockets, with clients that write raw bytes.

mod browsers;
mod limits;
mod protocols;
mod streams;

use std::future::poll_fn;
use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::task::Poll;
use std::time::Duration;

use highwater_http::{Request, Response, Stream, StreamError};
use highwater_security::Principal;
use tokio::sync::{Semaphore, oneshot};

use crate::{Authorization, Config, Credentials, Rejection, Service};

/// After this long a test fails instead of hanging.
const PATIENCE: Duration = Duration::from_secs(30);
/// A timeout that a test waits for.
const SHORT: Duration = Duration::from_millis(50);
/// More than the kernel buffers for a socket.
const HUGE: usize = 64 << 20;

/// Describes each request in its response. `/hold` waits for a permit of `release`.
struct Echo {
    tls: Option<Arc<rustls::ServerConfig>>,
    held: mpsc::Sender<()>,
    release: Arc<Semaphore>,
    /// How each stream has ended.
    outcomes: mpsc::Sender<String>,
    /// Whether bearer tokens are no longer valid.
    is_revoked: Arc<AtomicBool>,
}

impl Echo {
    async fn serve_stream(&self, name: &str, stream: &mut dyn Stream) -> Result<(), StreamError> {
        if name == "count" {
            while poll_fn(|context| stream.poll_read(context)).await?.is_some() {}
        }
        if name == "missing" {
            stream.begin(self.error(404, "no"));
            return Ok(());
        }
        stream.begin(Response::new(200, "text/plain", "hello"));
        if name == "quiet" {
            return poll_fn(|context| match stream.poll_writable(context) {
                Poll::Ready(Ok(())) => Poll::Pending,
                other => other,
            })
            .await;
        }
        loop {
            poll_fn(|context| stream.poll_writable(context)).await?;
            if name == "endless" {
                stream.write("more".into());
                continue;
            }
            let read = poll_fn(|context| stream.poll_read(context)).await;
            let Some(chunk) = read.inspect_err(|error| stream.write(error.0.clone().into()))? else { return Ok(()) };
            assert_ne!(chunk, "panic");
            stream.write(chunk);
        }
    }
}

impl Service for Echo {
    fn tls(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.tls.clone()
    }

    async fn authenticate(&self, credentials: Credentials, _: IpAddr) -> Result<Principal, Rejection> {
        assert!(!format!("{credentials:?}").contains("sesame"));
        let is_revoked = self.is_revoked.load(Ordering::Relaxed);
        match credentials.authorization {
            Authorization::None if credentials.certificates.is_empty() => Ok(Principal::anonymous()),
            Authorization::None => Ok(Principal::user("certified")),
            Authorization::Basic { user, password } if password.expose() == "open:sesame" => Ok(Principal::user(&user)),
            Authorization::Bearer(token) => match token.expose() {
                "sesame" | "unchecked" if !is_revoked => Ok(Principal::user("bearer")),
                "sesame" => Err(Rejection::Unauthenticated("revoked".to_owned())),
                "often" => Err(Rejection::Throttled("slow down".to_owned())),
                _ => Err(Rejection::Unavailable("no keys".to_owned())),
            },
            Authorization::Basic { .. } | Authorization::Invalid => Err(Rejection::Unauthenticated("no".to_owned())),
        }
    }

    async fn respond(&self, request: Request) -> Response {
        let Request { method, path, query, headers, body, caller, .. } = request;
        assert_eq!(headers.get("authorization"), None);
        match path.as_str() {
            "/huge" => return Response::new(200, "text/plain", vec![0; HUGE]),
            "/host" => return Response::new(200, "text/plain", headers.get("host").unwrap().to_owned()),
            "/broken" => return Response::empty(200).with_header("location", "a\r\nb"),
            "/hold" => {
                self.held.send(()).unwrap();
                self.release.acquire().await.unwrap().forget();
            }
            _ => {}
        }
        let text = format!("{method} {path}?{query} {} bytes, {} at {}", body.len(), caller.principal, caller.address);
        Response::new(200, "text/plain", text)
    }

    fn is_cancellable(&self, request: &Request) -> bool {
        request.query == "cancellable"
    }

    fn is_streamed(&self, request: &Request) -> bool {
        request.path.starts_with("/stream/")
    }

    async fn stream(&self, request: Request, mut stream: Box<dyn Stream>) {
        let outcome = self.serve_stream(&request.path["/stream/".len()..], &mut *stream).await;
        // The fixture may have ended.
        let _ = self.outcomes.send(outcome.map_or_else(|error| error.0, |()| "ok".to_owned()));
    }

    fn error(&self, status: u16, message: &str) -> Response {
        Response::new(status, "text/plain", format!("error: {message}"))
    }
}

/// A server on its own thread, which ends with the fixture.
struct Fixture {
    address: SocketAddr,
    held: mpsc::Receiver<()>,
    release: Arc<Semaphore>,
    outcomes: mpsc::Receiver<String>,
    is_revoked: Arc<AtomicBool>,
    _stop: oneshot::Sender<()>,
}

impl Fixture {
    fn start(config: Config) -> Self {
        Self::start_with(config, None)
    }

    fn start_with(config: Config, tls: Option<Arc<rustls::ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let ((stop, stopped), (hold, held)) = (oneshot::channel(), mpsc::channel());
        let release = Arc::new(Semaphore::new(0));
        let ((report, outcomes), is_revoked) = (mpsc::channel(), Arc::default());
        let service = Echo {
            tls,
            held: hold,
            release: Arc::clone(&release),
            outcomes: report,
            is_revoked: Arc::clone(&is_revoked),
        };
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let tasks = tokio::task::LocalSet::new();
            tasks.spawn_local(crate::serve(listener, config, service));
            tasks.block_on(&runtime, stopped).unwrap_err();
        });
        Self { address, held, release, outcomes, is_revoked, _stop: stop }
    }

    fn socket(&self) -> TcpStream {
        let socket = TcpStream::connect(self.address).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket.set_write_timeout(Some(PATIENCE)).unwrap();
        socket
    }

    /// A new connection that has sent these bytes.
    fn send(&self, bytes: impl AsRef<[u8]>) -> Client<TcpStream> {
        let mut client = Client(BufReader::new(self.socket()));
        client.send(bytes);
        client
    }

    /// The response to `GET /` with these header lines.
    fn get(&self, headers: &str) -> Response {
        self.send(format!("GET / HTTP/1.1\r\n{headers}\r\n\r\n")).response()
    }

    /// How the next stream ends.
    fn outcome(&self) -> String {
        self.outcomes.recv_timeout(PATIENCE).unwrap()
    }

    fn wait_until_held(&self) {
        self.held.recv_timeout(PATIENCE).unwrap();
    }
}

/// The default limits, with timeouts that no test reaches.
fn patient() -> Config {
    let never = 10 * PATIENCE;
    Config {
        handshake_timeout: never,
        head_timeout: never,
        idle_timeout: never,
        body_timeout: never,
        contended_body_timeout: never,
        send_timeout: never,
        ..Config::default()
    }
}

/// A POST that declares `declared` bytes and has `sent` of them.
fn post(path: &str, declared: usize, sent: usize) -> String {
    format!("POST {path} HTTP/1.1\r\nContent-Length: {declared}\r\n\r\n{}", "x".repeat(sent))
}

fn summary(response: &Response) -> String {
    format!("{} {}", response.status, String::from_utf8_lossy(&response.body))
}

struct Client<S>(BufReader<S>);

impl<S: Read + Write> Client<S> {
    fn send(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        self.0.get_mut().write_all(bytes.as_ref()).unwrap();
        self
    }

    fn head(&mut self) -> Response {
        let mut lines = self.0.by_ref().lines().map(Result::unwrap);
        let mut response = Response::empty(lines.next().expect("a response")[9..12].parse().unwrap());
        for line in lines.take_while(|line| !line.is_empty()) {
            let (name, value) = line.split_once(": ").unwrap();
            response.headers.append(name, value);
        }
        response
    }

    fn response(&mut self) -> Response {
        let head = self.head();
        let body = self.bytes(head.headers.get("content-length").map_or(0, |length| length.parse().unwrap()));
        Response { body: body.into(), ..head }
    }

    fn bytes(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        self.0.read_exact(&mut bytes).unwrap();
        bytes
    }

    /// How many bytes arrive before the server closes the connection.
    fn rest(&mut self) -> u64 {
        std::io::copy(&mut self.0, &mut std::io::sink()).unwrap()
    }
}
