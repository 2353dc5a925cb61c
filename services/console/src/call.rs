//! A request that fits a route, with what its handler needs.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use highwater_audit::{Interface, Record};
use highwater_base::ids::BrokerId;
use highwater_client_machine::{Event, Operation, Target};
use highwater_client_session::Retry;
use highwater_http::{Arguments, Method, Request, Response, Stream};
use highwater_rest::{Failure, Host, Lease, Proxy};
use highwater_security::acl::ResourceType;
use highwater_wire::{AnyRequest, RequestMessage};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::routes::{Streamed, Whole};
use crate::{Console, assets};

pub(crate) const JSON: &str = "application/json";
/// The timeout in requests that have one. It is below the session's, so that the broker's error arrives.
pub(crate) const TIMEOUT_MS: i32 = 10_000;
const FENCING_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a page waits for one broker, or for the controller.
const PART_WAIT_MAX: Duration = Duration::from_secs(2);

/// How long a GET is retried, which covers the loading of a coordinator.
const RETRY: Retry = Retry::within(Duration::from_secs(3), Duration::from_millis(100));
/// The largest body of a request whose response is streamed.
const BODY_BYTES_MAX: usize = 1 << 20;

pub(crate) type Outcome = Result<Response, Failure>;

pub(crate) struct Call {
    pub console: Rc<Console>,
    /// With the caller's shares.
    pub proxy: Rc<Proxy>,
    pub request: Request,
    pub arguments: Arguments,
    /// The brokers that have not responded in time to one of its requests.
    pub silent: RefCell<BTreeSet<BrokerId>>,
}

impl Call {
    /// Runs the handler, and repeats a GET while it fails with a retriable error.
    pub async fn retrying(self, handler: Whole) -> Outcome {
        let is_get = self.request.method == Method::Get;
        let is_transient = |outcome: &Outcome| is_get && outcome.as_ref().is_err_and(|failure| failure.status == 503);
        RETRY.run(&**self.host(), async || handler(&self).await, is_transient).await
    }

    /// Reads the request's body, and runs the handler.
    pub async fn streaming(mut self, handler: Streamed, stream: &mut dyn Stream) -> Result<(), Failure> {
        let _share = self.proxy.take_one(&self.console.streams, "searches and queries")?;

        let mut body = Vec::new();
        while let Some(chunk) =
            poll_fn(|context| stream.poll_read(context)).await.map_err(|error| Failure::new(400, error))?
        {
            body.extend(chunk);
            if body.len() > BODY_BYTES_MAX {
                return Err(Failure::new(413, format_args!("The request is larger than {BODY_BYTES_MAX} bytes.")));
            }
        }

        self.request.body = body.into();
        handler(&self, stream).await
    }

    pub fn host(&self) -> &Rc<dyn Host> {
        self.proxy.host()
    }

    pub fn name(&self) -> Result<&str, Failure> {
        self.arguments.text("name").ok_or_else(|| Failure::new(400, "The parameter name is missing."))
    }

    pub fn body<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        serde_json::from_slice(&self.request.body)
            .map_err(|error| Failure::new(400, format_args!("The request is not valid: {error}")))
    }

    pub fn check_writable(&self) -> Result<(), Failure> {
        if self.console.settings.is_read_only { Err(self.deny("The console is read-only.")) } else { Ok(()) }
    }

    /// Audits a denial that is the console's own, so that no broker or service learns of the request.
    pub fn deny(&self, reason: &str) -> Failure {
        let Request { caller, path, method, .. } = &self.request;
        let outcome = highwater_audit::Outcome::Denied;
        let record = Record::new(Interface::Console, &caller.principal, caller.address, method.to_string(), outcome);
        (self.console.audit)(record.on("Path", path).with_detail(reason));
        Failure::new(403, reason)
    }

    /// A client that acts as the caller.
    pub fn session(&self) -> Result<Lease, Failure> {
        self.proxy.session(&self.request.caller)
    }

    /// Sends a request that any broker can handle. This broker is preferred, so that a caller reads its own changes.
    pub async fn send<R: RequestMessage + Into<AnyRequest>>(&self, request: R) -> Result<R::Response, Failure> {
        Ok(self.session()?.call(self.proxy.nearest_broker(), request).await?)
    }

    /// Sends a request to every broker that is not fenced, at once. Also returns the ids of those that have not responded
    /// in time.
    pub async fn send_to_all<R>(&self, request: R) -> Result<(Vec<(i32, R::Response)>, Vec<i32>), Failure>
    where
        R: RequestMessage + Into<AnyRequest> + Clone,
    {
        let image = self.host().image();
        let brokers: Vec<_> = image.brokers().filter(|broker| !broker.is_fenced).map(|broker| broker.id).collect();

        // A broker that was silent for one request of this call would delay the next one too.
        let mut session = self.session()?;
        let mut pending = BTreeMap::new();
        for &broker in brokers.iter().filter(|broker| !self.silent.borrow().contains(broker)) {
            let id = session.next_id();
            let request = Box::new(request.clone().into());
            session.submit([Operation::Call { id, target: Target::Broker(broker), request }]);
            pending.insert(id, broker);
        }

        let mut responses = BTreeMap::new();
        let receive = async {
            while !pending.is_empty() {
                if let Event::Answered { id, outcome } = session.next().await
                    && let Some(broker) = pending.remove(&id)
                    && let Some(response) = outcome.ok().and_then(|answer| answer.decode::<R>().ok())
                {
                    responses.insert(broker.0, response);
                }
            }
        };
        self.unless_slow(receive).await;
        self.silent.borrow_mut().extend(pending.into_values());

        let silent = brokers.iter().map(|broker| broker.0).filter(|id| !responses.contains_key(id)).collect();
        Ok((responses.into_iter().collect(), silent))
    }

    /// The outcome of a part of a page, unless it takes so long that the page is shown without it.
    pub async fn unless_slow<T>(&self, part: impl Future<Output = T>) -> Option<T> {
        let host = self.host();
        until(part, host.sleep_until(host.now().mono + PART_WAIT_MAX)).await
    }

    /// Sends a request to one broker. It gives up once that broker is fenced, so that a page does not wait for the
    /// session's timeout during an outage.
    pub async fn send_to<R>(&self, session: &mut Lease, broker: BrokerId, request: R) -> Option<R::Response>
    where
        R: RequestMessage + Into<AnyRequest>,
    {
        until(session.call(Target::Broker(broker), request), self.wait_for_fencing(broker)).await?.ok()
    }

    async fn wait_for_fencing(&self, broker: BrokerId) {
        let host = self.host();
        while host.image().broker(broker).is_some_and(|broker| !broker.is_fenced) {
            host.sleep_until(host.now().mono + FENCING_CHECK_INTERVAL).await;
        }
    }
}

/// The outcome of `work`, unless `end` comes first.
async fn until<T>(work: impl Future<Output = T>, end: impl Future<Output = ()>) -> Option<T> {
    let mut work = pin!(work);
    let mut end = pin!(end);
    poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Ready(outcome) => Poll::Ready(Some(outcome)),
        Poll::Pending => end.as_mut().poll(context).map(|()| None),
    })
    .await
}

pub(crate) fn ok(body: &impl Serialize) -> Outcome {
    Ok(Response::json(200, JSON, body))
}

/// The head of a response that has one JSON value in each line.
pub(crate) fn lines_head(status: u16) -> Response {
    assets::as_data(Response::new(status, "application/x-ndjson", ""))
}

/// The result for the one item that a request has named.
pub(crate) fn only<T>(results: Vec<T>) -> Result<T, Failure> {
    results.into_iter().next().ok_or_else(|| Failure::new(500, "A broker's response lacks the requested item."))
}

/// The names of the operations in a response's bit field (KIP-430).
pub(crate) fn operations(kind: ResourceType, bits: i32) -> Vec<String> {
    kind.operations().iter().filter(|operation| bits & (1 << operation.code()) != 0).map(ToString::to_string).collect()
}
