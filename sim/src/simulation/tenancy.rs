//! Runs a [`Tenant`]. Its connections are those of a shard of its broker, so they suffer the same network faults.

use std::sync::Arc;

use highwater_core::client::Effect;
use highwater_core::ids::ShardId;
use highwater_core::metadata::Image;

use super::{Event, Simulation};
use crate::clock::SimTime;
use crate::queue::EventQueue;
use crate::tenant::{Host, Tenant, TenantEvent};

/// The shard that the network knows a tenant's connections by. No broker has so many.
pub(super) const TENANT_SHARD: ShardId = ShardId(u16::MAX);

/// A tenant and its alarm.
pub(super) struct Tenancy {
    tenant: Box<dyn Tenant>,
    alarm: SimTime,
    /// The newest that any broker has adopted.
    image: Option<Arc<Image>>,
}

impl Tenancy {
    fn new(tenant: Box<dyn Tenant>) -> Self {
        Self { tenant, alarm: SimTime::NEVER, image: None }
    }

    /// Returns whether the alarm is set to `now`, and if so clears it.
    fn take_alarm(&mut self, now: SimTime) -> bool {
        let is_due = self.alarm == now;
        if is_due {
            self.alarm = SimTime::NEVER;
        }
        is_due
    }

    /// Passes an event to the tenant, shows its requests to the oracle, and sets its alarm.
    fn handle(&mut self, event: TenantEvent, host: &mut Host<'_>, queue: &mut EventQueue<Event>) {
        if let TenantEvent::Image(_, adopted) = &event
            && self.image.as_ref().is_none_or(|newest| newest.offset() <= adopted.offset())
        {
            self.image = Some(Arc::clone(adopted));
        }
        self.tenant.handle(event, host);

        for (_, effect) in &host.effects {
            if let Effect::Send { frame, .. } = effect
                && let Some(image) = &self.image
            {
                host.oracle.tenant_sends(frame, image);
            }
        }

        if let Some(at) = self.tenant.poll_timeout().map(|at| at.max(queue.now())).filter(|at| *at < self.alarm) {
            self.alarm = at;
            queue.schedule(at, Event::WakeTenant);
        }
    }
}

impl Simulation {
    /// Adds a tenant, before the first event.
    pub fn with_tenant(mut self, tenant: Option<Box<dyn Tenant>>) -> Self {
        let runs_per_check = tenant.as_ref().map_or(1, |tenant| tenant.runs_per_check());
        self.options.runs_per_check = self.options.runs_per_check.max(runs_per_check);
        self.tenancy = tenant.map(Tenancy::new);
        self
    }

    pub(super) fn wake_tenant(&mut self) {
        let now = self.queue.now();
        if self.tenancy.as_mut().is_some_and(|tenancy| tenancy.take_alarm(now)) {
            self.trace.event(now, "tenant", 0);
            self.notify_tenant(|| TenantEvent::Woken);
            self.maybe_advance();
        }
    }

    pub(super) fn notify_tenant(&mut self, event: impl FnOnce() -> TenantEvent) {
        let Some(tenancy) = &mut self.tenancy else { return };
        let mut host = Host {
            now: self.queue.now(),
            brokers: &self.brokers,
            oracle: &mut self.oracle,
            trace: &mut self.trace,
            effects: Vec::new(),
        };
        tenancy.handle(event(), &mut host, &mut self.queue);

        for (broker, effect) in host.effects {
            self.peer_effect(broker, TENANT_SHARD, effect);
        }
    }

    pub(super) fn is_tenant_in_process(&self) -> bool {
        self.tenancy.as_ref().is_some_and(|tenancy| tenancy.tenant.is_in_process())
    }

    pub(super) fn tenant_waits_for(&self) -> Option<String> {
        self.tenancy.as_ref()?.tenant.waits_for()
    }
}
