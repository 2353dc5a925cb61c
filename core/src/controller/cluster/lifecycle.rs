//! The broker's side of its lifecycle: registration, heartbeats and controlled shutdown.
//!
//! Source: KIP-631.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::broker_heartbeat::BrokerHeartbeatRequest;
use highwater_wire::broker_registration::BrokerRegistrationRequest;
use highwater_wire::{ErrorCode, Uuid};

use super::lease::Lease;
use crate::config::BrokerConfig;
use crate::controller::starts::ROLLED_BACK;
use crate::controller::{ControllerRequest, ControllerResponse};
use crate::ids::{BrokerId, Incarnation, Offset};
use crate::leaps::Leaps;
use crate::metadata::Image;
use crate::metadata::features::CapabilityLevel;
use crate::planted::{self, Bug};
use crate::time::Instant;

/// How long a controlled shutdown waits for leadership to move before the broker stops anyway.
const LEAVE_MAX: Duration = Duration::from_secs(10);

/// Produces a broker's registrations and heartbeats.
#[derive(Debug)]
pub struct Lifecycle {
    registration: BrokerRegistrationRequest,
    /// A controller-only node sends neither.
    is_broker: bool,
    interval: Duration,
    /// The broker session timeout, which is also the time after which the disk counts as hung.
    session: Duration,
    /// Whether the disk is hung.
    is_disk_hung: bool,
    /// Whether the disk is too full even for the metadata log. As with a hung disk, the broker learns of no change.
    is_metadata_blocked: bool,
    /// Whether the controller has confirmed since then that all other brokers know the new leaders.
    is_replaced: bool,
    is_disk_full: bool,
    leaps: Arc<Leaps>,
    /// The broker epoch of this incarnation, once it is registered.
    epoch: Option<i64>,
    /// The last epoch of this incarnation that the controller rejected as stale.
    stale_epoch: Option<i64>,
    /// The error in the last response to a registration.
    last_rejection: Option<ErrorCode>,
    /// Whether a request is in flight.
    is_waiting: bool,
    /// When the last one was sent.
    sent_at: Instant,
    next_at: Instant,
    leaving: Leaving,
    /// The earliest end of a controlled shutdown. If its leaders stop too, a follower fetches their last records meanwhile.
    stays_until: Instant,
    /// When it ends, once the controller has allowed that.
    allowed_at: Option<Instant>,
    /// This broker's [`stopping_since`](crate::metadata::Broker::stopping_since) in the last image.
    stopping_since: Option<Offset>,
    /// Since when no broker has been active, during a controlled shutdown.
    all_inactive_since: Option<Instant>,
    pub lease: Lease,
}

/// The progress of a controlled shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Leaving {
    /// No shutdown was requested.
    No,
    /// Leadership is moving to other brokers, until this deadline at the latest.
    Until(Instant),
    /// The broker may stop.
    Gone,
    /// The driver has been notified, and stops the broker.
    Reported,
}

impl Lifecycle {
    /// The lifecycle of an incarnation that is not registered yet.
    pub fn new(registration: BrokerRegistrationRequest, config: &BrokerConfig, now: Instant) -> Self {
        Self {
            registration,
            is_broker: config.is_broker,
            interval: config.broker_heartbeat_interval,
            session: config.broker_session_timeout,
            is_disk_hung: false,
            is_metadata_blocked: false,
            is_replaced: false,
            is_disk_full: false,
            leaps: Arc::default(),
            epoch: None,
            stale_epoch: None,
            last_rejection: None,
            is_waiting: false,
            sent_at: now,
            next_at: now,
            leaving: Leaving::No,
            stays_until: now,
            allowed_at: None,
            stopping_since: None,
            all_inactive_since: None,
            lease: Lease::new(config, now),
        }
    }

    /// Sets the cluster's id, without which the broker does not register.
    pub fn set_cluster_id(&mut self, cluster_id: &str) {
        cluster_id.clone_into(&mut self.registration.cluster_id);
    }

    /// Whether `image` has this incarnation's registration, or the node needs none.
    pub fn is_registered(&self, image: &Image) -> bool {
        !self.is_broker || self.is_own(image)
    }

    /// The error in the last response to a registration.
    pub fn last_rejection(&self) -> Option<ErrorCode> {
        self.last_rejection
    }

    /// The next request, if one is due. `is_active` says whether this broker is the active controller. That one needs
    /// no heartbeats to stay alive, but must report its metadata offset while another broker's shutdown waits for it.
    pub fn next_request(&mut self, now: Instant, image: &Image, is_active: bool) -> Option<ControllerRequest> {
        self.adopt_broker_epoch(image);
        self.review_lease(now, image, is_active);
        self.review_permission(now, image);

        let are_all_inactive = self.leaving != Leaving::No && !image.brokers().any(|broker| image.is_active(broker.id));
        self.all_inactive_since = are_all_inactive.then(|| self.all_inactive_since.unwrap_or(now));

        if self.is_waiting || self.next_at > now || !self.needs_request(image, is_active) {
            return None;
        }

        self.is_waiting = true;
        self.sent_at = now;
        self.next_at = now + self.interval;

        Some(match self.epoch {
            None => ControllerRequest::BrokerRegistration(self.registration.clone()),
            Some(broker_epoch) => ControllerRequest::BrokerHeartbeat(BrokerHeartbeatRequest {
                broker_id: self.registration.broker_id,
                broker_epoch,
                current_metadata_offset: image.offset().0,
                want_fence: self.lease.is_one_way(),
                want_shut_down: self.hands_over(image),
                // The controller then waits for no confirmation of a successor.
                offline_log_dirs: if self.is_stalled() { self.registration.log_dirs.clone() } else { Vec::new() },
                is_disk_full: self.reports_full_disk(image),
                clock_leaps: image.takes_leaps(&self.leaps).then(|| self.leaps.to_string()),
                capability_level: CapabilityLevel::OWN.0,
                ..Default::default()
            }),
        })
    }

    /// When [`next_request`](Self::next_request) may return a request.
    pub fn poll_timeout(&self, image: &Image, is_active: bool) -> Option<Instant> {
        let sends = !self.is_waiting && self.needs_request(image, is_active);
        sends.then_some(self.next_at).into_iter().chain(self.leaves_at()).chain(self.lease.poll_timeout()).min()
    }

    /// When the controlled shutdown that is in progress ends.
    fn leaves_at(&self) -> Option<Instant> {
        let Leaving::Until(end) = self.leaving else { return None };
        // If all brokers stop, nobody is left to hand over to, and soon no controller to say so.
        let without_successor = self.all_inactive_since.map(|since| since + self.interval);
        [Some(end), self.allowed_at, without_successor].into_iter().flatten().min()
    }

    /// Handles the controller's response. An error is the reason why this broker cannot be part of the cluster.
    pub fn handle_response(&mut self, now: Instant, response: &ControllerResponse) -> Result<(), String> {
        self.is_waiting = false;
        if let ControllerResponse::BrokerHeartbeat(response) = response
            && code_of(response.error_code) == ErrorCode::None
        {
            self.lease.handle_heartbeat(now, self.sent_at, response.is_fenced);
        }

        match response {
            ControllerResponse::BrokerRegistration(response) => match code_of(response.error_code) {
                ErrorCode::None => {
                    self.epoch = Some(response.broker_epoch);
                    self.last_rejection = None;
                    self.next_at = now;
                }
                ErrorCode::InconsistentClusterId => {
                    return Err("the controller belongs to another cluster; check cluster.id".into());
                }
                ErrorCode::StaleBrokerEpoch => return Err(ROLLED_BACK.into()),
                // A duplicate may be this broker's previous incarnation, whose session has not expired yet.
                code => self.last_rejection = Some(code),
            },
            ControllerResponse::BrokerHeartbeat(response) => match code_of(response.error_code) {
                // Without an epoch, the next request is a registration.
                ErrorCode::StaleBrokerEpoch => self.stale_epoch = self.epoch.take(),
                _ if response.should_shut_down && matches!(self.leaving, Leaving::Until(_)) => {
                    self.allowed_at = Some(self.stays_until.max(now));
                }
                _ if response.should_shut_down => self.is_replaced = self.is_stalled(),
                _ => {}
            },
            response => unreachable!("nothing else was asked: {response:?}"),
        }
        Ok(())
    }

    /// Handles the failure of a request.
    pub fn handle_lost(&mut self) {
        self.is_waiting = false;
    }

    /// Begins a controlled shutdown.
    pub fn leave(&mut self, now: Instant, image: &Image) {
        let is_alone = image.brokers().nth(1).is_none();
        self.leaving = if is_alone || !self.is_broker { Leaving::Gone } else { Leaving::Until(now + LEAVE_MAX) };
        self.stays_until = now + self.interval.min(LEAVE_MAX);
        self.next_at = now;
    }

    /// Whether the broker may stop. Returns true only once.
    pub fn take_gone(&mut self, now: Instant) -> bool {
        if self.leaves_at().is_some_and(|at| at <= now) {
            self.leaving = Leaving::Gone;
        }
        let is_gone = self.leaving == Leaving::Gone;
        if is_gone {
            self.leaving = Leaving::Reported;
        }
        is_gone
    }

    /// Records how long a disk operation has been pending. Returns whether the disk has just hung or recovered.
    pub fn note_disk_wait(&mut self, now: Instant, wait: Duration) -> bool {
        let was_hung = std::mem::replace(&mut self.is_disk_hung, wait >= self.session);
        let has_changed = was_hung != self.is_disk_hung;
        if has_changed {
            self.next_at = now;
            self.is_replaced = false;
        }
        has_changed
    }

    /// Records whether the metadata log waits for disk space.
    pub fn note_metadata_blocked(&mut self, now: Instant, is_blocked: bool) {
        if std::mem::replace(&mut self.is_metadata_blocked, is_blocked) != is_blocked {
            self.next_at = now;
            self.is_replaced = false;
        }
    }

    /// Records whether the disk is full. Returns whether that has changed.
    pub fn note_disk_space(&mut self, now: Instant, is_full: bool) -> bool {
        let has_changed = std::mem::replace(&mut self.is_disk_full, is_full) != is_full;
        if has_changed {
            self.next_at = now;
        }
        has_changed
    }

    /// Records the leaps of this broker's clock.
    pub fn note_leaps(&mut self, leaps: Arc<Leaps>) {
        self.leaps = leaps;
    }

    /// Whether the disk is hung.
    pub fn is_disk_hung(&self) -> bool {
        self.is_disk_hung
    }

    /// Whether other brokers have taken over because of the hung disk, and `image` does not show it. Applying that
    /// change needs an fsync of the metadata log.
    pub fn is_stale(&self, image: &Image) -> bool {
        let own = BrokerId(self.registration.broker_id);
        let is_alternative = |id| id != own && image.is_active(id);
        self.is_replaced && image.is_active(own) && image.brokers().any(|broker| is_alternative(broker.id))
    }

    /// Whether this broker's partitions should get other leaders where possible.
    fn hands_over(&self, image: &Image) -> bool {
        (self.leaving != Leaving::No || self.is_stalled()) && image.brokers().nth(1).is_some()
    }

    fn is_stalled(&self) -> bool {
        self.is_disk_hung || self.is_metadata_blocked
    }

    fn reports_full_disk(&self, image: &Image) -> bool {
        self.is_disk_full && image.brokers().nth(1).is_some()
    }

    /// The epoch of another process that has replaced this broker since it registered.
    ///
    /// A newer registration alone does not prove that, since a killed incarnation may have sent it. Such a registration
    /// stays fenced, because no heartbeat follows, and this incarnation registers again.
    pub fn successor(&self, image: &Image) -> Option<i64> {
        let newest = image.broker(BrokerId(self.registration.broker_id))?;
        let is_newer = newest.epoch > self.epoch.or(self.stale_epoch)? && !self.is_own(image);
        (is_newer && (!newest.is_fenced || planted::is(Bug::LateRegistrationEvicts))).then_some(newest.epoch)
    }

    fn is_own(&self, image: &Image) -> bool {
        let Uuid(incarnation) = self.registration.incarnation_id;
        let own = image.broker(BrokerId(self.registration.broker_id));
        own.is_some_and(|broker| broker.incarnation == Incarnation(incarnation))
    }

    fn adopt_broker_epoch(&mut self, image: &Image) {
        let own = image.broker(BrokerId(self.registration.broker_id)).filter(|_| self.is_own(image));
        if let Some(broker) = own {
            self.epoch = Some(broker.epoch);
        }
    }

    fn review_lease(&mut self, now: Instant, image: &Image, is_active: bool) {
        // The active controller steps down by itself when it loses its majority.
        if is_active {
            self.lease.note_contact(now);
        }
        let may_lead = self.is_own(image) && image.is_unfenced(BrokerId(self.registration.broker_id));
        self.lease.review(now, may_lead && !is_active);
    }

    /// Asks for a new permission to stop after a further handover, of which the other brokers may not know yet.
    fn review_permission(&mut self, now: Instant, image: &Image) {
        let since = image.broker(BrokerId(self.registration.broker_id)).and_then(|own| own.stopping_since);
        let earlier = std::mem::replace(&mut self.stopping_since, since);
        if earlier.is_some() && since > earlier && self.allowed_at.take().is_some() {
            self.next_at = now;
        }
    }

    fn needs_request(&self, image: &Image, is_active: bool) -> bool {
        let own = || image.broker(BrokerId(self.registration.broker_id));
        let is_up_to_date = || {
            own().is_some_and(|broker| {
                let is_stopping = broker.stopping_since.is_some();
                Some(broker.epoch) == self.epoch
                    && !broker.is_fenced
                    && is_stopping == self.hands_over(image)
                    && broker.is_disk_full == self.reports_full_disk(image)
                    && !image.takes_leaps(&self.leaps)
            })
        };
        let is_waited_for = || {
            image.brokers().any(|other| {
                other.id.0 != self.registration.broker_id && !other.is_fenced && other.stopping_since.is_some()
            })
        };

        let may_skip_heartbeats = is_active && is_up_to_date() && !is_waited_for();
        let may_register = self.epoch.is_some() || !self.registration.cluster_id.is_empty();
        self.is_broker
            && may_register
            && !(may_skip_heartbeats && matches!(self.leaving, Leaving::No | Leaving::Reported))
    }
}

fn code_of(code: i16) -> ErrorCode {
    ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_wire::broker_heartbeat::BrokerHeartbeatResponse;

    use super::*;
    use crate::metadata::record::{BrokerChangeRecord, BrokerRecord, Id, Record};

    #[test]
    fn who_waits_for_its_disk_for_a_whole_session_asks_others_to_take_over() {
        let config = Arc::new(BrokerConfig::default());
        let registration =
            BrokerRegistrationRequest { broker_id: 1, incarnation_id: Uuid(7), ..BrokerRegistrationRequest::default() };
        let mut lifecycle = Lifecycle::new(registration, &config, Instant(0));
        let mut image = Image::new(config.clone());
        for (broker_id, incarnation) in [(1, 7), (2, 8)] {
            let record = BrokerRecord { broker_id, incarnation: Id::new(incarnation), ..BrokerRecord::default() };
            image.apply(Offset(broker_id.into()), &Record::Broker(record));
        }
        let mut wants_others = |wait: Duration, has_changed: bool| {
            assert_eq!(lifecycle.note_disk_wait(Instant(0), wait), has_changed, "{wait:?}");
            let request = lifecycle.next_request(Instant(0), &image, false);
            let answer = ControllerResponse::BrokerHeartbeat(BrokerHeartbeatResponse::default());
            lifecycle.handle_response(Instant(0), &answer).unwrap();
            lifecycle.next_at = Instant(0);
            match request {
                Some(ControllerRequest::BrokerHeartbeat(heartbeat)) => heartbeat.want_shut_down,
                other => panic!("{other:?}"),
            }
        };
        let session = config.broker_session_timeout;
        assert!(!wants_others(session / 2, false));
        assert!(wants_others(session, true));
        assert!(wants_others(session * 2, false));
        assert!(!wants_others(Duration::ZERO, true));

        let confirmed = BrokerHeartbeatResponse { should_shut_down: true, ..Default::default() };
        lifecycle.note_disk_wait(Instant(0), session);
        assert!(!lifecycle.is_stale(&image), "no other broker may have taken over yet");
        lifecycle.handle_response(Instant(0), &ControllerResponse::BrokerHeartbeat(confirmed)).unwrap();
        assert!(lifecycle.is_stale(&image));
        let mut applied = image.clone();
        let change = BrokerChangeRecord { broker_id: 1, is_stopping: Some(true), ..Default::default() };
        applied.apply(Offset(3), &Record::BrokerChange(change));
        assert!(!lifecycle.is_stale(&applied));
        lifecycle.note_disk_wait(Instant(0), Duration::ZERO);
        assert!(!lifecycle.is_stale(&image));
    }

    #[test]
    fn a_shutdown_ends_early_only_while_no_broker_is_active() {
        let config = Arc::new(BrokerConfig::default());
        let mut all_fenced = Image::new(config.clone());
        for broker_id in [1, 2] {
            let record = BrokerRecord { broker_id, is_fenced: true, ..BrokerRecord::default() };
            all_fenced.apply(Offset(broker_id.into()), &Record::Broker(record));
        }
        let mut one_active = all_fenced.clone();
        let change = BrokerChangeRecord { broker_id: 2, is_fenced: Some(false), ..Default::default() };
        one_active.apply(Offset(3), &Record::BrokerChange(change));

        for (later, is_gone) in [(&all_fenced, true), (&one_active, false)] {
            let registration = BrokerRegistrationRequest { broker_id: 1, ..BrokerRegistrationRequest::default() };
            let mut lifecycle = Lifecycle::new(registration, &config, Instant(0));
            lifecycle.leave(Instant(0), &all_fenced);
            lifecycle.next_request(Instant(0), &all_fenced, false);

            let now = Instant(0) + config.broker_heartbeat_interval;
            lifecycle.next_request(now, later, false);
            assert_eq!(lifecycle.take_gone(now), is_gone);
        }
    }

    /// No other broker was active, so the stop was allowed at once. One became active and took the partitions while the
    /// broker stayed, and the broker stopped before that one knew.
    #[test]
    fn a_handover_after_the_permission_to_stop_needs_a_new_permission() {
        let config = Arc::new(BrokerConfig::default());
        let mut stopping = Image::new(config.clone());
        for (broker_id, incarnation) in [(1, 7), (2, 8)] {
            let record = BrokerRecord { broker_id, incarnation: Id::new(incarnation), ..BrokerRecord::default() };
            stopping.apply(Offset(broker_id.into()), &Record::Broker(record));
        }
        let stops =
            Record::BrokerChange(BrokerChangeRecord { broker_id: 1, is_stopping: Some(true), ..Default::default() });
        stopping.apply(Offset(3), &stops);
        let mut handed_over = stopping.clone();
        handed_over.apply(Offset(4), &stops);

        let permission = BrokerHeartbeatResponse { should_shut_down: true, ..Default::default() };
        let permission = ControllerResponse::BrokerHeartbeat(permission);
        for (later, is_gone) in [(&stopping, true), (&handed_over, false)] {
            let registration =
                BrokerRegistrationRequest { broker_id: 1, incarnation_id: Uuid(7), ..Default::default() };
            let mut lifecycle = Lifecycle::new(registration, &config, Instant(0));
            lifecycle.leave(Instant(0), &stopping);
            lifecycle.next_request(Instant(0), &stopping, false);
            lifecycle.handle_response(Instant(0), &permission).unwrap();

            let now = Instant(0) + config.broker_heartbeat_interval;
            lifecycle.next_request(now, later, false);
            assert_eq!(lifecycle.take_gone(now), is_gone);

            lifecycle.handle_response(now, &permission).unwrap();
            assert_eq!(lifecycle.take_gone(now), !is_gone);
        }
    }

    #[test]
    fn a_process_whose_broker_was_registered_again_by_another_knows_its_successor() {
        let registration =
            BrokerRegistrationRequest { broker_id: 1, incarnation_id: Uuid(7), ..BrokerRegistrationRequest::default() };
        let config = Arc::new(BrokerConfig::default());
        let mut lifecycle = Lifecycle::new(registration, &config, Instant(0));
        lifecycle.set_cluster_id("c");
        let mut image = Image::new(config);
        let mut register = |incarnation, epoch, is_fenced| {
            let incarnation = Id::new(incarnation);
            let record =
                BrokerRecord { broker_id: 1, incarnation, epoch: Some(epoch), is_fenced, ..BrokerRecord::default() };
            image.apply(Offset(epoch), &Record::Broker(record));
            image.clone()
        };
        let before = register(6, 1, false);
        lifecycle.next_request(Instant(0), &before, false);
        assert_eq!(lifecycle.successor(&before), None, "that was the start before this one");
        let own = register(7, 2, false);
        lifecycle.next_request(Instant(0), &own, false);
        assert_eq!(lifecycle.successor(&own), None);

        let late = register(6, 3, true);
        assert_eq!(lifecycle.successor(&late), None, "a start that was killed may have sent this one");
        let stale = BrokerHeartbeatResponse { error_code: ErrorCode::StaleBrokerEpoch.code(), ..Default::default() };
        lifecycle.handle_response(Instant(0), &ControllerResponse::BrokerHeartbeat(stale)).unwrap();
        let again = lifecycle.next_request(lifecycle.next_at, &late, false);
        assert!(matches!(again, Some(ControllerRequest::BrokerRegistration(_))), "{again:?}");
        assert_eq!(lifecycle.successor(&register(8, 4, false)), Some(4));
    }
}
