//! The server on loopback sockets, with clients that write raw bytes.

mod browsers;
mod limits;
mod protocols;

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use highwater_http::{Request, Response};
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
}

impl Service for Echo {
    fn tls(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.tls.clone()
    }

    async fn authenticate(&self, credentials: Credentials, _: IpAddr) -> Result<Principal, Rejection> {
        assert!(!format!("{credentials:?}").contains("sesame"));
        match credentials.authorization {
            Authorization::None if credentials.certificates.is_empty() => Ok(Principal::anonymous()),
            Authorization::None => Ok(Principal::user("certified")),
            Authorization::Basic { user, password } if password.expose() == "open:sesame" => Ok(Principal::user(&user)),
            Authorization::Bearer(token) => match token.expose() {
                "sesame" => Ok(Principal::user("bearer")),
                "often" => Err(Rejection::Throttled("slow down".to_owned())),
                _ => Err(Rejection::Unavailable("no keys".to_owned())),
            },
            Authorization::Basic { .. } | Authorization::Invalid => Err(Rejection::Unauthenticated("no".to_owned())),
        }
    }

    async fn respond(&self, request: Request) -> Response {
        let Request { method, path, query, headers, body, caller } = request;
        assert_eq!(headers.get("authorization"), None);
        match path.as_str() {
            "/huge" => return Response::new(200, "text/plain", vec![0; HUGE]),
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

    fn error(&self, status: u16, message: &str) -> Response {
        Response::new(status, "text/plain", format!("error: {message}"))
    }
}

/// A server on its own thread, which ends with the fixture.
struct Fixture {
    address: SocketAddr,
    held: mpsc::Receiver<()>,
    release: Arc<Semaphore>,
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
        let service = Echo { tls, held: hold, release: Arc::clone(&release) };
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let tasks = tokio::task::LocalSet::new();
            tasks.spawn_local(crate::serve(listener, config, service));
            tasks.block_on(&runtime, stopped).unwrap_err();
        });
        Self { address, held, release, _stop: stop }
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
