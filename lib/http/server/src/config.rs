//! The limits and policies of a listener.

use std::time::Duration;

/// The limits and policies of a listener.
#[derive(Clone, Debug)]
pub struct Config {
    /// Open connections of anonymous callers, and again of one user. A further client makes the least recently used
    /// connection close after its current requests, and stops those that are streamed.
    pub connections_max: usize,
    /// Concurrent requests on one HTTP/2 connection.
    pub streams_max: u16,
    /// Whether an HTTP/1.1 connection stays open after a response.
    pub keep_alive: bool,
    /// Bytes of a request line with its headers, at least 8 KiB.
    pub head_bytes_max: u32,
    /// Bytes of one request body, unless it is streamed.
    pub body_bytes_max: u32,
    /// Bytes of one user's request bodies above 32 KiB, at least `body_bytes_max`. Further such bodies wait.
    pub body_bytes_total_max: u32,
    /// Time for the TLS handshake.
    pub handshake_timeout: Duration,
    /// Time from accepting a connection to the end of its first request's head, with the TLS handshake.
    pub head_timeout: Duration,
    /// Time from a response to the end of the next request's head, and between the chunks of a streamed request body.
    pub idle_timeout: Duration,
    /// Time for a request body.
    pub body_timeout: Duration,
    /// Time for a body that holds a part of `body_bytes_total_max` while another waits for it.
    pub contended_body_timeout: Duration,
    /// Time for the client to read a response, or a chunk of a streamed one.
    pub send_timeout: Duration,
    /// Time between the checks of a streamed request's credentials.
    pub reauthentication_interval: Duration,
    /// Which web pages may send requests. Without a policy, `Host` and `Origin` are ignored.
    pub browsers: Option<BrowserPolicy>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            connections_max: 512,
            streams_max: 32,
            keep_alive: true,
            head_bytes_max: 16 << 10,
            body_bytes_max: 4 << 20,
            body_bytes_total_max: 32 << 20,
            handshake_timeout: Duration::from_secs(10),
            head_timeout: Duration::from_secs(10),
            // Longer than clients and load balancers usually keep an idle connection, so that they close it first.
            idle_timeout: Duration::from_secs(120),
            body_timeout: Duration::from_secs(30),
            contended_body_timeout: Duration::from_secs(2),
            send_timeout: Duration::from_secs(30),
            reauthentication_interval: Duration::from_secs(10),
            browsers: Some(BrowserPolicy::default()),
        }
    }
}

/// The exceptions to the checks of `Host` and `Origin`.
#[derive(Clone, Debug, Default)]
pub struct BrowserPolicy {
    /// Host names, without a port, that are accepted besides loopback's own. If there is none, a listener beyond
    /// loopback accepts any from programs. `*` stands for every name without a dot, such as a container's, which no public site has.
    pub hosts: Vec<String>,
    /// If this is set and `hosts` is empty, programs may use any name, also on loopback, and browsers only these.
    pub browsers_hosts: Option<Vec<String>>,
    /// Origins such as `https://console.example.com` that may send cross-origin requests. `*` allows any origin, but
    /// does not let it use the credentials that the browser has stored.
    pub cors_origins: Vec<String>,
}
