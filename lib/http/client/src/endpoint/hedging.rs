//! Hedged requests: while a server does not respond, the next one gets the same request, and the first response counts.
//!
//! A frozen process still accepts connections, so no timeout can tell it from a slow one.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use highwater_http::{Method, Response};

use super::{Endpoint, NoResponse};
use crate::FetchError;

/// The longest wait for a response before another server gets the request too.
const HEDGE_DELAY_MAX: Duration = Duration::from_secs(1);

type Outcome = Result<Response, NoResponse>;

impl Endpoint {
    /// Like [`call`](Self::call), for a request that several servers may execute. The timeout applies to all together.
    ///
    /// # Errors
    /// There is no complete response.
    pub fn call_hedged(
        &self,
        method: Method,
        target: &str,
        media_type: &str,
        body: Option<&[u8]>,
    ) -> Result<Response, NoResponse> {
        if self.servers.len() == 1 {
            return self.call(method, target, media_type, body);
        }

        let target = target.to_owned();
        let media_type = media_type.to_owned();
        let body = body.map(<[u8]>::to_vec);
        self.hedge(move |server| server.call(method, &target, &media_type, body.as_deref()))
    }

    /// Sends a request to a schema registry, and hedges it if it is a GET.
    ///
    /// # Errors
    /// There is no complete response.
    pub fn call_registry(
        &self,
        method: Method,
        target: &str,
        media_type: &str,
        body: Option<&[u8]>,
    ) -> Result<Response, NoResponse> {
        if method == Method::Get {
            return self.call_hedged(method, target, media_type, body);
        }

        // A frozen server executes its requests when it resumes, and a late registration would undo a deletion. So a
        // read chooses the server.
        if self.servers.len() > 1 {
            self.call_hedged(Method::Get, "/", media_type, None)?;
        }
        self.call(method, target, media_type, body)
    }

    /// Runs `call` on a thread for each attempt. An attempt that is no longer needed ends with its own timeout.
    fn hedge(&self, call: impl Fn(&Self) -> Outcome + Clone + Send + 'static) -> Outcome {
        let began = Instant::now();
        let count = self.servers.len();
        let first = self.current.load(Ordering::Relaxed);
        let delay = HEDGE_DELAY_MAX.min(self.timeout / count as u32);

        let (sender, outcomes) = mpsc::channel();
        let mut idle: VecDeque<_> = (first..count).chain(0..first).collect();
        let mut failed = BTreeSet::new();
        let mut error_response = None;
        let mut may_repeat = false;

        while let Some(remaining) = self.timeout.checked_sub(began.elapsed()) {
            // A server that has failed may recover while another hangs, so it is asked again after a delay.
            if let Some(index) = idle.front().copied().filter(|index| may_repeat || !failed.contains(index)) {
                idle.pop_front();
                let server = self.only(index);
                let call = call.clone();
                let sender = sender.clone();
                let spawned = std::thread::Builder::new().spawn(move || drop(sender.send((index, call(&server)))));
                spawned.map_err(|error| self.no_response(ureq::Error::Io(error).into()))?;
            }

            let received = outcomes.recv_timeout(delay.min(remaining));
            may_repeat = received.is_err();
            let Ok((index, outcome)) = received else { continue };
            if is_conclusive(&outcome) {
                self.current.store(index, Ordering::Relaxed);
                return outcome;
            }

            idle.push_back(index);
            failed.insert(index);
            if failed.len() == count {
                return outcome.or_else(|error| error_response.ok_or_else(|| self.no_response(error.cause)));
            }
            error_response = outcome.ok().or(error_response);
        }

        // Only the first server has had the whole timeout, which a slow one may need.
        self.current.store((first + 1) % count, Ordering::Relaxed);
        error_response.ok_or_else(|| self.no_response(FetchError::Timeout(self.timeout)))
    }

    /// This endpoint with one of its servers.
    fn only(&self, index: usize) -> Self {
        Self { servers: Arc::from(&self.servers[index..=index]), current: Arc::default(), ..self.clone() }
    }
}

/// Whether another server would respond in the same way.
fn is_conclusive(outcome: &Outcome) -> bool {
    outcome.as_ref().is_ok_and(|response| !matches!(response.status, 408 | 429 | 500 | 502..=504))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;

    /// The URL of a server that sends these statuses on one connection, each after `delay`, and then hangs.
    fn serve(statuses: &'static [u16], delay: Duration) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let (socket, _) = listener.accept().unwrap();
            let lines = BufReader::new(&socket).lines().map_while(Result::ok);
            let mut statuses = statuses.iter();
            for _ in lines.filter(|line| line.ends_with("HTTP/1.1")) {
                let Some(status) = statuses.next() else { continue };
                std::thread::sleep(delay);
                write!(&socket, "HTTP/1.1 {status} X\r\ncontent-length: 2\r\n\r\nok").unwrap();
            }
        });
        url
    }

    fn endpoint(urls: [String; 2]) -> Endpoint {
        Endpoint::new(&urls.join(","), None, Duration::from_secs(20)).unwrap()
    }

    fn status(endpoint: &Endpoint, method: Method) -> u16 {
        endpoint.call_registry(method, "/subjects/a", "text/plain", None).unwrap().status
    }

    #[test]
    fn a_server_that_hangs_on_a_pooled_connection_is_replaced() {
        for (method, expected) in [(Method::Get, 201), (Method::Post, 202), (Method::Delete, 202)] {
            let spare = serve(&[201, 202], Duration::ZERO);
            let endpoint = endpoint([serve(&[200], Duration::ZERO), spare.clone()]);
            endpoint.call(Method::Get, "/", "text/plain", None).unwrap();

            assert_eq!(status(&endpoint, method), expected);
            assert_eq!(endpoint.url(), spare);
        }
    }

    #[test]
    fn a_slow_response_still_counts() {
        let endpoint = endpoint([serve(&[200], HEDGE_DELAY_MAX * 2), serve(&[503], Duration::ZERO)]);
        assert_eq!(status(&endpoint, Method::Get), 200);
    }

    #[test]
    fn a_server_that_has_failed_is_asked_again_while_another_hangs() {
        let endpoint = endpoint([serve(&[], Duration::ZERO), serve(&[503, 200], Duration::ZERO)]);
        assert_eq!(status(&endpoint, Method::Get), 200);
    }

    #[test]
    fn a_timeout_names_its_duration() {
        let url = serve(&[], Duration::ZERO);
        let endpoint = Endpoint::new(&url, None, Duration::from_millis(500)).unwrap();
        let error = endpoint.call_hedged(Method::Get, "/", "text/plain", None).unwrap_err();
        assert_eq!(error.to_string(), format!("no response from {url}: timed out after 0.5 s"));
    }
}
