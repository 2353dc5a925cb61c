//! The proxy's Kafka clients. Each connects as a node of the cluster, and then acts as one caller.

use std::rc::Rc;
use std::time::Duration;

use highwater_client_machine::{Client, ClientConfig, Operation, ProducerHandle};
use highwater_client_session::{Pool, Session};
use highwater_http::Caller;
use highwater_security::Principal;
use highwater_wire::ActAsRequest;

use crate::host::Host;

/// The client id with which the proxy acts for its own callers.
pub(crate) const CLIENT_ID: &str = "rest-proxy";
/// The only producer of a pooled client.
pub(crate) const PRODUCER: ProducerHandle = ProducerHandle(0);
/// How long one request to a broker may take, with the wait for a connection.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a record is retried.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The bytes of one fetch response, unless its first batch is larger.
pub(crate) const FETCH_BYTES_MAX: i32 = 1 << 20;

/// A pooled client that acts as one caller. It is reused only for the same principal from the same address.
pub type Lease = highwater_client_session::Lease<Owner>;

/// The caller of a pooled client, and its client id.
pub type Owner = (Caller, &'static str);

/// The proxy's defaults for a client, with this broker's address and credentials.
pub fn client_config(host: &dyn Host) -> ClientConfig {
    let mut config = ClientConfig::new(vec![host.own_address()]);
    config.client_id = CLIENT_ID.to_owned();
    config.login.clone_from(&host.image().broker_config().access.node_login);
    config.seed = host.random();
    config.create_topics = false;
    config.call_timeout = CALL_TIMEOUT;
    config.retry_backoff = Duration::from_millis(20);

    // Records that arrive together are submitted together, so waiting would only add latency.
    config.producer.linger = Duration::ZERO;
    config.producer.delivery_timeout = DELIVERY_TIMEOUT;
    config.consumer.fetch_bytes_max = FETCH_BYTES_MAX;
    config
}

pub(crate) fn pool(host: Rc<dyn Host>) -> Rc<Pool<Owner>> {
    Pool::new(host.clone(), move |(caller, client_id): &Owner| {
        let config = ClientConfig { client_id: (*client_id).to_owned(), ..client_config(&*host) };
        let mut session = open(&host, caller, &config);
        session.submit([Operation::AddProducer { producer: PRODUCER, config: config.producer }]);
        session
    })
}

/// A session outside the pool. It connects with its first operation.
pub fn open(host: &Rc<dyn Host>, caller: &Caller, config: &ClientConfig) -> Session {
    let user = ActAsRequest {
        user: caller.principal.name().expect("no node calls over HTTP").to_string(),
        is_administrator: matches!(caller.principal, Principal::Administrator(_)),
        host: caller.address.to_string(),
    };

    let mut client = Client::acting_as(config, user);
    client.deliver_whole_batches();
    Session::new(host.clone(), client, host.transport())
}
