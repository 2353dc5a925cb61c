//! What the REST proxy gets from the node.

use std::sync::Arc;

use highwater_client::Clock;
use highwater_client_machine::Address;
use highwater_core::Now;
use highwater_core::metadata::Image;
use highwater_core::time::Instant;
use highwater_http::{Request, Response};
use highwater_rest::{Host, Rejections, Runtime, Task, Transport};

use super::connections::{self, Brokers, Connections};
use super::registry::RegistryHandle;

#[derive(Clone)]
pub(super) struct ProxyHost {
    pub(super) brokers: Brokers,
    pub(super) registry: RegistryHandle,
    pub(super) clock: Clock,
    pub(super) rejections: Arc<Rejections>,
}

impl Runtime for ProxyHost {
    fn now(&self) -> Now {
        self.clock.now()
    }

    fn random(&self) -> u64 {
        u64::from_ne_bytes(highwater_os::seed().expect("the shards have read entropy before"))
    }

    fn sleep_until(&self, at: Instant) -> Task<'static, ()> {
        Box::pin(tokio::time::sleep_until(self.clock.deadline(at)))
    }

    fn spawn(&self, task: Task<'static, ()>) {
        tokio::task::spawn_local(task);
    }
}

impl Host for ProxyHost {
    fn image(&self) -> Arc<Image> {
        self.brokers.images.borrow().clone().expect("authenticating a request waits for the first image")
    }

    fn offload(&self, job: Box<dyn FnOnce() + Send>) {
        tokio::task::spawn_blocking(job);
    }

    fn rejections(&self) -> &Rejections {
        &self.rejections
    }

    fn own_address(&self) -> Address {
        connections::own_address()
    }

    fn transport(&self) -> Box<dyn Transport> {
        Box::new(Connections::new(&self.brokers))
    }

    fn registry(&self, request: Request) -> Task<'static, Response> {
        let registry = self.registry.clone();
        Box::pin(async move { registry.respond(request).await })
    }
}
