//! One request: checks its origin, authenticates it, and passes it to the service with its body or as a stream.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use highwater_http::{Caller, Delivery, Headers, Method, Request, Response};
use highwater_security::Principal;
use http_body_util::{Either, Full};
use hyper::body::{Body as _, Incoming};
use hyper::header::{AUTHORIZATION, CONNECTION, CONTENT_LENGTH, HOST, X_CONTENT_TYPE_OPTIONS};
use hyper::http::request::Parts;
use hyper::{StatusCode, Version};
use tokio::sync::oneshot;

use crate::browser::Origin;
use crate::connection::Connection;
use crate::pipe::Chunks;
use crate::slots::Phase;
use crate::{Authorization, Credentials, Failure, Service, body};

/// The largest body of a request without credentials.
const PUBLIC_BODY_BYTES_MAX: u64 = 32 << 10;

/// A response as hyper takes it.
pub(crate) type Encoded = hyper::Response<Either<Full<Bytes>, Chunks>>;

/// A request whose response has not begun.
pub(crate) struct Exchange {
    pub(crate) head: Parts,
    origin: Origin,
    /// `None` until it is authenticated.
    caller: Option<Caller>,
    reply: oneshot::Sender<Encoded>,
}

impl<S: Service> Connection<S> {
    pub(crate) async fn exchange(self: Rc<Self>, request: hyper::Request<Incoming>, reply: oneshot::Sender<Encoded>) {
        let _working = self.slot.enter(Phase::Working);
        let (head, mut body) = request.into_parts();
        let mut exchange = Exchange { head, origin: Origin::Own, caller: None, reply };
        let service = &self.server.service;

        let request = match self.admit(&mut exchange, &body).await {
            Ok(request) => request,
            Err(response) => return self.send(exchange, response, Some(body)),
        };

        exchange.caller = Some(request.caller.clone());
        let holder = service.holder(&request.caller);
        if let Err(failure) = self.server.users.admit(&self.slot, &holder, self.server.config.body_timeout).await {
            return self.send(exchange, self.fail(&failure), Some(body));
        }
        if service.is_streamed(&request) {
            return self.stream(exchange, request, body).await;
        }

        match self.server.bodies.read(&mut body, &holder).await {
            Ok((body, _share)) => {
                let response = self.respond(&mut exchange, Request { body, ..request }).await;
                self.send(exchange, response, None);
            }
            Err(busy) if busy.status == 503 => {
                self.send(exchange, self.fail(&busy).with_header("retry-after", "1"), Some(body))
            }
            Err(failure) => self.send(exchange, self.fail(&failure), Some(body)),
        }
    }

    async fn respond(&self, exchange: &mut Exchange, request: Request) -> Response {
        let service = &self.server.service;
        if !service.is_cancellable(&request) {
            return service.respond(request).await;
        }
        tokio::select! {
            biased;
            () = exchange.reply.closed() => {}
            response = service.respond(request) => return response,
            () = self.hangup.wait() => {}
        }
        self.fail(&Failure::new(
            408,
            "the request is cancelled, because the client has closed its side of the connection",
        ))
    }

    /// The request with its caller and without its body, or the response to a request that does not reach the service.
    async fn admit(&self, exchange: &mut Exchange, body: &Incoming) -> Result<Request, Response> {
        let config = &self.server.config;
        let service = &self.server.service;

        // Only streams that the client has reset, and that the service is still working on, can exceed the limit.
        if self.slot.working() > config.streams_max.into() {
            return Err(self.fail(&Failure::new(429, "too many requests are in progress on this connection")));
        }

        if let Some(policy) = &config.browsers {
            let origin = Origin::check(&exchange.head, policy, self.server.is_loopback);
            exchange.origin = origin.map_err(|failure| self.fail(&failure))?;
        }
        if let Some(response) = exchange.origin.preflight(&exchange.head) {
            return Err(response);
        }

        let anonymous = Caller { principal: Principal::anonymous(), address: self.address };
        let request = decode(&exchange.head, anonymous, service.forwards_credentials(exchange.head.uri.path()));
        let is_small = body.size_hint().upper().is_some_and(|bytes| bytes <= PUBLIC_BODY_BYTES_MAX);
        let is_public = match exchange.head.method {
            hyper::Method::GET => body.is_end_stream() && service.is_public(&request),
            hyper::Method::POST => is_small && service.is_public_post(&request),
            _ => false,
        };
        if is_public {
            return Ok(request);
        }

        let principal = service.authenticate(self.credentials(&exchange.head), self.address).await;
        let is_script = exchange.head.headers.contains_key("x-requested-with");
        let principal = principal.map_err(|rejection| rejection.response(service, is_script))?;
        Ok(Request { caller: Caller { principal, address: self.address }, ..request })
    }

    pub(crate) fn credentials(&self, head: &Parts) -> Credentials {
        Credentials { authorization: Authorization::of(&head.headers), certificates: Arc::clone(&self.certificates) }
    }

    pub(crate) fn fail(&self, failure: &Failure) -> Response {
        self.server.service.error(failure.status, &failure.message)
    }

    /// Sends a complete response. `unread` is the request's body, unless it has been read to its end.
    pub(crate) fn send(&self, exchange: Exchange, mut response: Response, unread: Option<Incoming>) {
        if let Some(caller) = exchange.caller.as_ref().filter(|_| is_throttled(&response)) {
            self.server.service.note_throttled(caller, exchange.head.method.as_str(), exchange.head.uri.path());
        }
        if self.maybe_discard(unread) && exchange.head.version != Version::HTTP_2 {
            response.headers.append("connection", "close");
        }
        match &response.receipt {
            Some(receipt) if exchange.reply.is_closed() => receipt.attach(|| Delivery::Lost),
            Some(receipt) => {
                let expects_reset = self.has_tls && self.closes_after(&exchange.head) && !self.hangup.has_happened();
                self.hangup.track(receipt, &mut response.body, expects_reset);
            }
            None => {}
        }
        self.begin(exchange, response, None);
    }

    /// Whether the server closes the connection after its response to a request.
    fn closes_after(&self, head: &Parts) -> bool {
        let asks_to_close =
            head.headers.get(CONNECTION).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"close"));
        asks_to_close || head.version == Version::HTTP_10 || !self.server.config.keep_alive
    }

    /// Discards the rest of a request's body in the background, and returns whether there is any.
    pub(crate) fn maybe_discard(&self, unread: Option<Incoming>) -> bool {
        let Some(body) = unread.filter(|body| !body.is_end_stream()) else { return false };
        tokio::task::spawn_local(body::discard(body, self.server.config.body_timeout));
        true
    }

    /// Passes a response to hyper. With `rest`, its body is only the first chunk.
    pub(crate) fn begin(&self, exchange: Exchange, response: Response, rest: Option<Chunks>) {
        let Exchange { head, origin, reply, .. } = exchange;
        let encoded = self.encode(&head, origin.share(response), rest).unwrap_or_else(|error| {
            let response = self.fail(&Failure::new(500, format!("the response cannot be sent: {error}")));
            self.encode(&head, response, None).expect("a service's error responses are valid HTTP")
        });
        // The client may have gone away.
        let _ = reply.send(encoded);
    }

    fn encode(&self, head: &Parts, response: Response, rest: Option<Chunks>) -> hyper::http::Result<Encoded> {
        let mut builder = hyper::Response::builder().status(response.status).header(X_CONTENT_TYPE_OPTIONS, "nosniff");
        for (name, value) in response.headers.iter() {
            builder = builder.header(name, value);
        }
        if response.status != StatusCode::NO_CONTENT && rest.is_none() {
            builder = builder.header(CONTENT_LENGTH, response.body.len());
        }
        // By default, nginx holds chunks back until its buffer is full.
        if rest.is_some() {
            builder = builder.header("x-accel-buffering", "no");
        }

        if head.method == hyper::Method::HEAD {
            return builder.body(Either::Left(Full::default()));
        }
        let body = self.slot.sending(response.body);
        builder.body(match rest {
            Some(rest) => Either::Right(rest.after(body)),
            None => Either::Left(Full::new(body)),
        })
    }
}

/// The request without its body.
fn decode(head: &Parts, caller: Caller, keeps_credentials: bool) -> Request {
    let mut headers = Headers::default();
    // HTTP/2 and a target in absolute form name the host in the URI, which takes precedence (RFC 9112, 3.2.2).
    let authority = head.uri.authority();
    if let Some(authority) = authority {
        headers.append(HOST.as_str(), authority.as_str());
    }
    for (name, value) in &head.headers {
        if (*name != AUTHORIZATION || keeps_credentials) && (*name != HOST || authority.is_none()) {
            headers.append(name.as_str(), String::from_utf8_lossy(value.as_bytes()));
        }
    }

    let is_head = head.method == hyper::Method::HEAD;
    let method = if is_head { Method::Get } else { Method::parse(head.method.as_str()) };
    let path = head.uri.path().to_owned();
    let query = head.uri.query().unwrap_or_default().to_owned();
    Request { method, is_head, path, query, headers, body: Bytes::new(), caller }
}

/// A 503 without `Retry-After` is an outage, which is not the caller's doing.
fn is_throttled(response: &Response) -> bool {
    response.status == 429 || response.status == 503 && response.headers.get("retry-after").is_some()
}
