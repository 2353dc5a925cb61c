//! Runs a [`Tenant`]. Its connections are those of a shard of its broker, so they suffer the same network faults.

use std::sync::Arc;

use highwater_client_machine::Effect;
use highwater_core::ids::ShardId;
use highwater_core::metadata::Image;

use super::{Environment, Event};
use crate::clock::SimTime;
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
    pub fn new(tenant: Box<dyn Tenant>) -> Self {
        Self { tenant, alarm: SimTime::NEVER, image: None }
    }

    /// Returns whether the alarm is set to `now`, and if so clears it.
    pub fn take_alarm(&mut self, now: SimTime) -> bool {
        let is_due = self.alarm == now;
        if is_due {
            self.alarm = SimTime::NEVER;
        }
        is_due
    }

    /// Passes an event to the tenant, shows its requests to the oracle, and sets its alarm. Returns its effects, each
    /// with the broker on whose machine it is performed.
    pub fn handle(&mut self, env: &mut Environment, event: TenantEvent) -> Vec<(usize, Effect)> {
        if let TenantEvent::Image(_, adopted) = &event
            && self.image.as_ref().is_none_or(|newest| newest.offset() <= adopted.offset())
        {
            self.image = Some(Arc::clone(adopted));
        }

        let now = env.queue.now();
        let mut host =
            Host { now, brokers: &env.brokers, oracle: &mut env.oracle, trace: &mut env.trace, effects: Vec::new() };
        self.tenant.handle(event, &mut host);

        for (_, effect) in &host.effects {
            if let Effect::Send { frame, .. } = effect
                && let Some(image) = &self.image
            {
                host.oracle.tenant_sends(frame, image);
            }
        }

        if let Some(at) = self.tenant.poll_timeout().map(|at| at.max(now)).filter(|at| *at < self.alarm) {
            self.alarm = at;
            env.queue.schedule(at, Event::WakeTenant);
        }
        host.effects
    }

    pub fn is_in_process(&self) -> bool {
        self.tenant.is_in_process()
    }

    pub fn waits_for(&self) -> Option<String> {
        self.tenant.waits_for()
    }
}
