//! An HTTP server on loopback, for the tests of plug-ins.

use std::cell::RefCell;
use std::convert::Infallible;
use std::rc::Rc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

use crate::http::{Request, Response};

/// Runs a test on a runtime like a task's. Its servers end with it.
pub fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
    tokio::task::LocalSet::new().block_on(&runtime, test)
}

/// A server that keeps the requests that it receives.
#[derive(Debug)]
pub struct Server {
    /// `http://127.0.0.1:PORT`.
    pub url: String,
    requests: Rc<RefCell<Vec<Request<String>>>>,
}

impl Server {
    /// Starts a server within [`run`].
    pub async fn start(respond: impl FnMut(&Request<String>) -> Response<String> + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback has a free port");
        let url = format!("http://{}", listener.local_addr().expect("the listener is bound"));
        let server = Self { url, requests: Rc::default() };

        let requests = Rc::clone(&server.requests);
        let respond = Rc::new(RefCell::new(respond));
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            let requests = Rc::clone(&requests);
            let respond = Rc::clone(&respond);
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
                let request = Request::from_parts(head, String::from_utf8_lossy(&body).into_owned());
                let response = respond.borrow_mut()(&request);
                requests.borrow_mut().push(request);
                Ok::<_, Infallible>(response.map(|body| Full::new(Bytes::from(body))))
            }
        });

        tokio::task::spawn_local(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let builder = hyper::server::conn::http1::Builder::new();
                tokio::task::spawn_local(builder.serve_connection(TokioIo::new(socket), service.clone()));
            }
        });
        server
    }

    /// The requests since the last call.
    pub fn take_requests(&self) -> Vec<Request<String>> {
        self.requests.take()
    }
}

/// A response without headers.
pub fn response(status: u16, body: impl Into<String>) -> Response<String> {
    Response::builder().status(status).body(body.into()).expect("the status has three digits")
}
