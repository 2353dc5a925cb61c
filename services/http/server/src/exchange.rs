//! One request: checks its origin, authenticates it, reads its body and passes it to the service.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use highwater_http::{Caller, Headers, Method, Request, Response};
use http_body_util::Full;
use hyper::body::{Body as _, Incoming};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, X_CONTENT_TYPE_OPTIONS};
use hyper::http::request::Parts;
use hyper::{StatusCode, Version};

use crate::browser::Origin;
use crate::connection::Connection;
use crate::slots::{InPhase, Phase};
use crate::{Authorization, Credentials, Failure, Service, body};

impl<S: Service> Connection<S> {
    pub(crate) async fn exchange(self: Rc<Self>, request: hyper::Request<Incoming>) -> hyper::Response<Full<Bytes>> {
        let _working = self.slot.enter(Phase::Working);
        let (head, body) = request.into_parts();
        let mut unread = Some(body);
        let mut response = self.admit(&head, &mut unread).await;
        if let Some(body) = unread.filter(|body| !body.is_end_stream()) {
            tokio::task::spawn_local(body::discard(body, self.server.config.body_timeout));
            if head.version != Version::HTTP_2 {
                response.headers.append("connection", "close");
            }
        }
        self.encode(&head, response).unwrap_or_else(|error| {
            let response = self.fail(&Failure::new(500, format!("the response cannot be sent: {error}")));
            self.encode(&head, response).expect("a service's error responses are valid HTTP")
        })
    }

    /// Applies the checks that precede authentication.
    async fn admit(&self, head: &Parts, unread: &mut Option<Incoming>) -> Response {
        let config = &self.server.config;
        // Only streams that the client has reset, and that the service is still working on, can exceed the limit.
        if self.slot.working() > config.streams_max.into() {
            return self.fail(&Failure::new(429, "too many requests are in progress on this connection"));
        }
        let origin = config.browsers.as_ref().map(|policy| Origin::check(head, policy, self.server.is_loopback));
        let origin = match origin.unwrap_or(Ok(Origin::Own)) {
            Ok(origin) => origin,
            Err(failure) => return self.fail(&failure),
        };
        let response = match origin.preflight(head) {
            Some(response) => response,
            None => self.respond(head, unread).await,
        };
        origin.share(response)
    }

    /// Calls the service. The body stays in `unread` unless it is read to its end.
    async fn respond(&self, head: &Parts, unread: &mut Option<Incoming>) -> Response {
        let service = &self.server.service;
        let credentials = Credentials {
            authorization: Authorization::of(&head.headers),
            certificates: Arc::clone(&self.certificates),
        };
        let caller = match service.authenticate(credentials, self.address).await {
            Ok(principal) => Caller { principal, address: self.address },
            Err(rejection) => return rejection.response(service),
        };
        match self.server.bodies.read(unread.as_mut().expect("a body is read once")).await {
            Ok((body, _share)) => {
                *unread = None;
                service.respond(decode(head, body, caller)).await
            }
            Err(failure) => self.fail(&failure),
        }
    }

    fn fail(&self, failure: &Failure) -> Response {
        self.server.service.error(failure.status, &failure.message)
    }

    fn encode(&self, head: &Parts, response: Response) -> hyper::http::Result<hyper::Response<Full<Bytes>>> {
        let mut builder = hyper::Response::builder().status(response.status).header(X_CONTENT_TYPE_OPTIONS, "nosniff");
        for (name, value) in response.headers.iter() {
            builder = builder.header(name, value);
        }
        if response.status != StatusCode::NO_CONTENT {
            builder = builder.header(CONTENT_LENGTH, response.body.len());
        }
        if head.method == hyper::Method::HEAD {
            return builder.body(Full::default());
        }
        let unsent = Unsent { bytes: response.body, _sending: self.slot.enter(Phase::Sending) };
        builder.body(Full::new(Bytes::from_owner(unsent)))
    }
}

/// A response body. hyper drops it when it has written the last byte, which ends the phase.
struct Unsent {
    bytes: Bytes,
    _sending: InPhase,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn decode(head: &Parts, body: Bytes, caller: Caller) -> Request {
    let mut headers = Headers::default();
    for (name, value) in head.headers.iter().filter(|(name, _)| **name != AUTHORIZATION) {
        headers.append(name.as_str(), String::from_utf8_lossy(value.as_bytes()));
    }
    let method = if head.method == hyper::Method::HEAD { Method::Get } else { Method::parse(head.method.as_str()) };
    let (path, query) = (head.uri.path().to_owned(), head.uri.query().unwrap_or_default().to_owned());
    Request { method, path, query, headers, body, caller }
}
