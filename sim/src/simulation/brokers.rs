//! Broker processes: each driver's loop, executed event by event.

mod starts;

use std::sync::Arc;
use std::time::Duration;

use highwater_core::Input;
use highwater_core::controller::ControllerEvent;
use highwater_core::controller::quorum::{QuorumEvent, Role};
use highwater_core::disk::space::SpaceLevel;
use highwater_core::event::Event as CoreEvent;
use highwater_core::group::GroupEvent;
use highwater_core::ids::{JobId, ShardId};
use highwater_core::metadata::OFFSETS_TOPIC;
use highwater_core::outbox::{Halt, Job, Outbox};

use super::budget::Loss;
use super::checks::membership::judge_removal;
use super::{Event, Inside, Phase, Simulation};
use crate::boot::boot;
use crate::broker::Process;
use crate::clock::SimTime;
use crate::faults::{Death, FaultClass, Trigger};
use crate::options::GroupProtocol;
use crate::oracle::{GroupHistory, Violation};
use crate::wal_writes::WalWrites;

/// How long after its start a broker that must die again does so at most.
const DIES_AGAIN_WITHIN: Duration = Duration::from_millis(20);

/// The same for one that loses its next disk too: it has joined the others by then, or is about to.
const LOSES_NEXT_DISK_WITHIN: Duration = Duration::from_secs(1);

/// The time within which other nodes contact a first node that restarts with an empty disk.
const FOUNDER_CALLED_WITHIN: Duration = Duration::from_secs(3);

/// The supervisor's restart delay, unless a fault sets another.
pub const RESTART_AFTER: Duration = Duration::from_millis(20);

impl Simulation {
    /// A process starts on a machine.
    pub(super) fn start(&mut self, index: usize) {
        let now = self.queue.now();
        self.trace.event(now, "start", index as u64);
        if self.brokers[index].process.is_some() || self.phase == Phase::Stopping {
            return;
        }
        self.maybe_give_new_master_key(index);
        self.note_reserved(index);
        let broker = &mut self.brokers[index];
        if let Some(until) = broker.pace.hangs_until(now) {
            return self.queue.schedule(until, Event::Start { broker: index });
        }
        if !self.budget.is_quiet(now) && Arc::ptr_eq(&broker.config, &broker.config_forgotten) {
            broker.config = Arc::clone(&broker.config_after_loss);
        }
        broker.is_there = true;
        broker.started_at = now;
        broker.incarnation += 1;
        broker.wal_writes = WalWrites::default();
        let faults_at_start = broker.disk.faults_fired();
        let booted = boot(broker, now);
        let fired = broker.disk.faults_fired() != faults_at_start;
        match booted {
            Ok(machines) => {
                let process = Process::new(machines, faults_at_start);
                let shards = process.shard_ids();
                self.brokers[index].process = Some(process);
                self.trace.log(now, format_args!("broker {}", index + 1), || "starts".to_owned());
                self.trace.record(|recorder| recorder.started(now, index));
                shards.for_each(|shard| self.wake(index, shard));
                self.maybe_die_again(index);
                if self.brokers[index].limits.disk_bytes_per_s.is_some() {
                    self.begin_watch(index);
                }
            }
            Err(error) => {
                self.trace.log(now, format_args!("broker {}", index + 1), || format!("cannot start: {error}"));
                self.trace.record(|recorder| recorder.note_of_broker(now, index, format!("cannot start: {error}")));
                let excused = fired && self.is_of_the_disk(index, &error)
                    || self.maybe_restore_wal(index, &error.to_string())
                    || self.heed(index, &error.to_string());
                self.oracle
                    .require(excused, "Starts", || format!("a broker with a healthy disk cannot start: {error}"));
                self.end_process(index, Death::Kill);
            }
        }
    }

    fn maybe_die_again(&mut self, index: usize) {
        let broker = &mut self.brokers[index];
        let (times, Some(death)) = broker.dies_again else { return };
        if times == 0 {
            return;
        }
        broker.dies_again = (times - 1, Some(death));
        let within = if death == Death::Wipe { LOSES_NEXT_DISK_WITHIN } else { DIES_AGAIN_WITHIN };
        let within = self.fault_rng.skewed(1_000, within.as_nanos() as u64);
        let at = self.queue.now() + Duration::from_nanos(within);
        self.queue.schedule(at, Event::Die { broker: index, incarnation: self.brokers[index].incarnation, death });
    }

    pub(super) fn inside(&mut self, broker: usize, shard: ShardId, what: Inside) {
        match what {
            Inside::Run => self.run_shard(broker, shard),
            Inside::Message { from, message } => self.push_input(broker, shard, Input::Shard(from, message)),
            Inside::CallsReturn => self.calls_return(broker, shard),
            Inside::PortionWritten { bytes_left, then } => self.portion_written(broker, shard, bytes_left, *then),
            Inside::SyncEnds => self.sync_ends(broker, shard),
            Inside::TailSyncEnds(slot) => self.tail_sync_ends(broker, shard, slot),
            Inside::WalWriteEnds { position } => self.wal_write_ends(broker, shard, position),
            Inside::Stored(id, result) => self.push_input(broker, shard, Input::Stored(id, result)),
            Inside::JobEnds { job, work } => self.job_ends(broker, shard, (job, work)),
        }
    }

    /// Puts an input into a shard's inbox.
    pub(super) fn push_input(&mut self, broker: usize, shard: ShardId, input: Input) {
        let Some(process) = &mut self.brokers[broker].process else { return };
        process.shard(shard).inbox.push_back(input);
        self.wake(broker, shard);
    }

    /// Lets a shard run soon.
    fn wake(&mut self, broker: usize, shard: ShardId) {
        let delay = self.options.scheduling.pick(&mut self.process_rng);
        self.wake_at(broker, shard, self.queue.now() + delay);
    }

    fn wake_at(&mut self, index: usize, shard: ShardId, at: SimTime) {
        let broker = &mut self.brokers[index];
        let at = at.max(broker.stalled_until);
        let Some(process) = &mut broker.process else { return };
        let hosted = process.shard(shard);
        let at = at.max(hosted.held.as_ref().map_or(at, |(returns, _)| *returns));
        if hosted.run_at(at) {
            let incarnation = broker.incarnation;
            self.queue.schedule(at, Event::Inside { broker: index, incarnation, shard, what: Inside::Run });
        }
    }

    /// One turn of a shard's loop: a batch of inputs, everything that is due, then the outbox once.
    fn run_shard(&mut self, index: usize, shard: ShardId) {
        // The blocked calls may return at this same instant.
        self.calls_return(index, shard);
        let at = self.queue.now();
        let broker = &mut self.brokers[index];
        let Some(process) = &mut broker.process else { return };
        let hosted = process.shard(shard);
        if !hosted.begins_run(at) {
            return;
        }
        let now = broker.clock.now(at);
        let calls_before = broker.disk.calls();
        let inputs_max = if self.process_rng.chance(100) { 1 } else { usize::MAX };
        let Some((calls, due)) = hosted.run(now, inputs_max) else {
            let due = hosted.machine.poll_timeout();
            let witness = format!("the timeout {due:?} of shard {shard} stays due however often it is handled");
            return self.violate(Violation { property: "Progress", witness });
        };
        hosted.maybe_check(self.options.runs_per_check);
        let image = hosted.new_image();
        let has_replicas = hosted.machine.partitions().is_some();
        if let Some(partitions) = hosted.machine.partitions() {
            self.trace.record(|recorder| recorder.replicas(at, index, shard, partitions));
            self.oracle.replicas_changed((at, now), (index, broker.incarnation, shard), partitions);
            if let Some(image) = partitions.adopted() {
                self.oracle.image_adopted(at, (index, broker.incarnation, shard), image);
            }
        }
        hosted.machine.forget_changes();
        if let Some(quorum) = hosted.machine.quorum() {
            let members = quorum.members();
            broker.votes = members.is_voter(quorum.id()) && !members.is_joint();
            let voters = members.voters().filter(|_| !members.is_joint());
            broker.voters.clear();
            broker.voters.extend(voters.map(|voter| voter.node_id as usize - 1));
            broker.voters.sort_unstable();
            broker.voters.dedup();
            self.oracle.quorum_moved(index, broker.incarnation, quorum);
        }
        let outbox = std::mem::replace(&mut hosted.outbox, self.spare_outbox.take().unwrap_or_default());
        let more = !hosted.inbox.is_empty();
        let due = due.map(|due| broker.clock.reaches(due));
        let made = broker.disk.calls().since(calls_before);
        let outbox = match broker.pace.returns(made, at) {
            None => Some(outbox),
            Some(returns) => {
                if self.oracle.violation().is_some() {
                    // The run ends before the calls return, and these events show what the shard did wrong.
                    outbox.events.iter().for_each(|event| self.trace.core_event(at, (index, shard), event));
                }
                hosted.held = Some((returns, outbox));
                let event =
                    Event::Inside { broker: index, incarnation: broker.incarnation, shard, what: Inside::CallsReturn };
                self.queue.schedule(returns, event);
                self.judge_turn(index, shard, returns);
                None
            }
        };
        self.trace.event(at, "run", u64::from(shard.0));
        self.trace.number(calls as u64);
        if more {
            self.wake(index, shard);
        }
        if let Some(due) = due {
            self.wake_at(index, shard, due);
        }
        for (trigger, broker) in self.oracle.take_triggers() {
            self.maybe_trigger_fault(trigger, broker);
        }
        self.follow_log_steps(index, shard);
        // Before the events, since a shutdown may rely on what this same step has committed.
        if let Some(image) = &image {
            self.oracle.image_shown(index, self.brokers[index].incarnation, image);
        }
        if let Some(outbox) = outbox {
            self.deliver(index, shard, outbox);
        }
        if image.is_some() || has_replicas && self.phase == Phase::LastAudit {
            self.maybe_advance();
        }
    }

    /// Resumes a shard that was blocked in disk calls, if they have returned and its machine is not paused.
    fn calls_return(&mut self, index: usize, shard: ShardId) {
        let (now, broker) = (self.queue.now(), &mut self.brokers[index]);
        let stalled_until = broker.stalled_until;
        let Some(process) = &mut broker.process else { return };
        let held = &mut process.shard(shard).held;
        if held.as_ref().is_some_and(|(returns, _)| *returns <= now) && stalled_until > now {
            let event =
                Event::Inside { broker: index, incarnation: broker.incarnation, shard, what: Inside::CallsReturn };
            return self.queue.schedule(stalled_until, event);
        }
        if let Some((_, outbox)) = held.take_if(|(returns, _)| *returns <= now) {
            self.deliver(index, shard, outbox);
        }
    }

    /// Carries out a shard's effects, and returns the outbox to it.
    fn deliver(&mut self, index: usize, shard: ShardId, mut outbox: Box<Outbox>) {
        if !outbox.is_empty() {
            self.carry_out(index, shard, &mut outbox);
        }
        let halt = outbox.halt.take();
        if let Some(process) = &mut self.brokers[index].process {
            let spare = std::mem::replace(&mut process.shard(shard).outbox, outbox);
            self.spare_outbox = Some(spare).filter(|spare| spare.is_empty());
        }
        if let Some(halt) = halt {
            self.halted(index, shard, &halt);
        }
    }

    /// Carries out all effects but a halt.
    fn carry_out(&mut self, index: usize, shard: ShardId, outbox: &mut Outbox) {
        for event in outbox.events.drain(..) {
            self.core_event(index, shard, &event);
        }
        for (to, message) in outbox.shards.drain(..) {
            let at = self.queue.now() + self.options.scheduling.pick(&mut self.process_rng);
            let incarnation = self.brokers[index].incarnation;
            let Some(process) = &mut self.brokers[index].process else { break };
            let at = process.arrival(shard, to, at);
            let what = Inside::Message { from: shard, message };
            self.queue.schedule(at, Event::Inside { broker: index, incarnation, shard: to, what });
        }
        for (connection, reply) in outbox.replies.drain(..) {
            self.reply(connection, reply);
        }
        for write in outbox.overwrites.drain(..) {
            self.begin_wal_write(index, shard, &write);
        }
        for request in outbox.syncs.drain(..) {
            self.submit_sync(index, shard, &request);
        }
        for (job, work) in outbox.jobs.drain(..) {
            let at = self.queue.now() + self.options.job.pick(&mut self.process_rng);
            let incarnation = self.brokers[index].incarnation;
            self.queue.schedule(
                at,
                Event::Inside { broker: index, incarnation, shard, what: Inside::JobEnds { job, work: work.into() } },
            );
        }
        for request in outbox.store.drain(..) {
            self.submit_to_store(index, shard, request);
        }
        for effect in outbox.peers.drain(..) {
            self.peer_effect(index, shard, effect);
        }
        for (connection, flow) in outbox.flow.drain(..) {
            self.flow(connection, &flow);
        }
    }

    fn job_ends(&mut self, index: usize, shard: ShardId, (job, work): (JobId, Box<Job>)) {
        let broker = &self.brokers[index];
        if let Some(until) = broker.pace.reads_hang_until(self.queue.now()) {
            let what = Inside::JobEnds { job, work };
            return self
                .queue
                .schedule(until, Event::Inside { broker: index, incarnation: broker.incarnation, shard, what });
        }
        self.push_input(index, shard, Input::JobDone { job, output: work.run().into() });
    }

    fn core_event(&mut self, index: usize, shard: ShardId, event: &CoreEvent) {
        self.trace.core_event(self.queue.now(), (index, shard), event);
        self.oracle.judge_stability_of_event(index, event);
        if let Some(trigger) = Trigger::of(event) {
            self.maybe_trigger_fault(trigger, index);
        }
        let Some(process) = &mut self.brokers[index].process else { return };
        match event {
            CoreEvent::Ready => {
                process.ready += 1;
                self.note_ready(index);
            }
            CoreEvent::LogRecovered { bytes_truncated, .. } if *bytes_truncated > 0 => {
                self.outcome.branch("torn tail truncated");
            }
            CoreEvent::SegmentRolled { .. } => self.outcome.branch("segment rolled"),
            CoreEvent::SegmentDeleted { .. } => {
                self.segment_deleted_at = self.queue.now();
                self.outcome.branch("segment deleted");
            }
            CoreEvent::LogCompacted { topic, .. } if topic == OFFSETS_TOPIC => {
                self.outcome.branch("offsets topic compacted");
            }
            CoreEvent::LogCompacted { .. } => self.outcome.branch("log compacted"),
            CoreEvent::CompactionLacksSpace { .. } => self.outcome.branch("compaction lacked space"),
            CoreEvent::CompactionFailed { .. } => {
                self.outcome.branch("compaction found corruption");
                self.complain(index);
            }
            CoreEvent::Integrity { what, .. } => self.note_integrity(index, what),
            CoreEvent::Scrubbed { .. } => self.outcome.branch("logs scrubbed"),
            CoreEvent::OutOfDescriptors { .. } => self.outcome.branch("lack of descriptors detected"),
            CoreEvent::DiskFull { .. } => self.outcome.branch("disk full detected"),
            CoreEvent::TransactionTimedOut { .. } => self.outcome.branch("transaction timed out"),
            CoreEvent::DiskSpaceAvailable => self.outcome.branch("disk space available again"),
            CoreEvent::SpaceLevelChanged { report, .. } => self.outcome.branch(match report.level {
                SpaceLevel::Ample => "disk space no longer low",
                SpaceLevel::Low => "disk space low",
                SpaceLevel::Full => "limit reached: disk space",
            }),
            CoreEvent::WalRetired => self.outcome.branch("WAL removed for lack of space"),
            CoreEvent::WalReady => self.outcome.branch("WAL filled"),
            CoreEvent::Restored { bytes } => self.judge_replay(index, *bytes),
            CoreEvent::WalEndUnverified { is_torn: true } => self.outcome.branch("torn WAL write discarded"),
            CoreEvent::WalEndUnverified { is_torn: false } => self.outcome.branch("end of the WAL unverified"),
            CoreEvent::WalDamaged { reason } => self.judge_wal_damage(index, reason),
            CoreEvent::ConnectionClosed { .. } => self.outcome.branch("connection closed by the broker"),
            CoreEvent::ReplicaLost { partition, .. } => self.judge_loss(index, *partition),
            CoreEvent::DirectoryUntrusted => self.outcome.branch("data directory untrusted"),
            CoreEvent::MembershipLost => self.outcome.branch("metadata log lost"),
            CoreEvent::OldDirectoryRemoved { .. } => self.outcome.branch("old directory removed"),
            CoreEvent::StrayDirectory { .. } => self.outcome.branch("stray directory"),
            CoreEvent::CoordinatorLoaded { .. } => {
                self.outcome.branch("group coordinator loaded");
                // Its predecessor may have run on this very broker until now, in an epoch that was over.
                self.oracle.coordinators_died();
            }
            CoreEvent::Group(event) => self.group_event(index, event),
            CoreEvent::Share(_) | CoreEvent::Tiering(_) | CoreEvent::RestorePoint(_) => {}
            CoreEvent::Quorum(event) => self.quorum_event(event),
            CoreEvent::Controller(ControllerEvent::BrokerFenced { broker, .. }) => {
                self.brokers[broker.0 as usize - 1].fenced_at = self.queue.now();
            }
            CoreEvent::Controller(ControllerEvent::DataKeysRetired { topic_id, offset, .. }) => {
                self.retired_keys.retire(*topic_id, *offset);
            }
            CoreEvent::Controller(ControllerEvent::DataKeyAdded { .. }) => self.outcome.branch("data key added"),
            CoreEvent::Controller(ControllerEvent::MasterKeyChanged { .. }) => {
                self.outcome.branch("master key changed")
            }
            CoreEvent::KeysErased { offset } => {
                self.outcome.branch("retired keys erased");
                let broker = &self.brokers[index];
                self.retired_keys.judge_erasure(index, *offset, broker, &self.damage_rng, &mut self.oracle);
            }
            CoreEvent::Controller(_) | CoreEvent::Access(_) | CoreEvent::SlowRequest { .. } => {}
            CoreEvent::DiskHangs { .. } => self.outcome.branch("hung disk detected"),
            CoreEvent::Isolated => self.outcome.branch("leader isolated"),
            CoreEvent::IsolationEnded => self.outcome.branch("isolation ended"),
            CoreEvent::DiskResponsive => self.outcome.branch("disk responsive again"),
            CoreEvent::PeerUnreachable { .. } => self.outcome.branch("peer unreachable"),
            CoreEvent::ReplicaTruncated { .. } => self.outcome.branch("replica truncated"),
            CoreEvent::ReplicaStartedOver { .. } => self.outcome.branch("replica started over"),
            CoreEvent::ReplicationFailed { .. } => self.outcome.branch("replication failed"),
            CoreEvent::IsrChanged { .. } => self.outcome.branch("ISR changed"),
            CoreEvent::Waiting { .. } => self.outcome.branch("node waits for its cluster"),
            CoreEvent::Roster(_) => self.outcome.branch("roster changed"),
            CoreEvent::ForeignNodeRejected { .. } => self.outcome.branch("unknown node rejected"),
            CoreEvent::Left => {
                let now = self.queue.now();
                self.shutdowns.judge_leaving(now, index, self.phase, &self.options, &self.brokers, &mut self.oracle);
                self.stop_process(index);
            }
            CoreEvent::ReplicaLeft { partition, .. } => _ = process.left.insert(*partition),
            CoreEvent::BecameFollower { partition, .. } | CoreEvent::BecameLeader { partition, .. } => {
                if process.left.remove(partition) {
                    self.judge_return(index, *partition);
                }
            }
            CoreEvent::ClusterBootstrapped { .. }
            | CoreEvent::TransactionHangs { .. }
            | CoreEvent::LeaseExpired
            | CoreEvent::NoUsers { .. }
            | CoreEvent::StopsUnreplicated { .. }
            | CoreEvent::LogRecovered { .. } => {}
        }
    }

    fn quorum_event(&mut self, event: &QuorumEvent) {
        match event {
            QuorumEvent::Standing(standing) if standing.role == Role::Leader => {
                self.shutdowns.note_election(self.queue.now());
                self.outcome.branch("controller elected");
            }
            QuorumEvent::VoteChanged { is_voter: true, .. } => self.outcome.branch("voter added"),
            QuorumEvent::SnapshotInstalled { .. } => self.outcome.branch("metadata snapshot installed"),
            QuorumEvent::MessageRefused { .. } => self.outcome.branch("Raft message rejected"),
            QuorumEvent::MemberRemoved(member) => judge_removal(member, &self.brokers, &mut self.oracle),
            QuorumEvent::Standing(_) | QuorumEvent::VoteChanged { .. } | QuorumEvent::MemberAdded(_) => {}
        }
    }

    fn group_event(&mut self, index: usize, event: &GroupEvent) {
        match event {
            GroupEvent::Rebalancing { group, .. } => {
                let protocol = self.oracle.group_named(group).map(|group| group.protocol);
                self.outcome.branch(match protocol {
                    Some(GroupProtocol::Consumer) => "consumer group rebalances",
                    Some(GroupProtocol::Mixed) => "mixed group rebalances",
                    Some(GroupProtocol::Classic) | None => "classic group rebalances",
                });
            }
            GroupEvent::Changed { standing, .. } => match standing.state {
                "Stable" => self.outcome.branch("group is stable"),
                "Empty" => self.outcome.branch("group is empty"),
                _ => {}
            },
            GroupEvent::Committed { .. } => {}
            GroupEvent::MemberRemoved { group, member, reason } => {
                self.outcome.branch("member removed");
                let is_silent = **reason == *highwater_core::group::SESSION_EXPIRED;
                self.oracle.member_removed(self.queue.now(), index, group, member, is_silent);
            }
            GroupEvent::Removed { group } => {
                self.outcome.branch("group removed");
                self.oracle.group_named(group).into_iter().for_each(GroupHistory::removed);
            }
        }
    }

    /// A shard wants its broker to stop: a fault, the end of a stop, or a bug.
    fn halted(&mut self, index: usize, shard: ShardId, halt: &Halt) {
        let at = self.queue.now();
        self.trace.event(at, "halt", index as u64);
        self.trace.log(at, format_args!("broker {}/{shard}", index + 1), || format!("halts: {halt}"));
        self.trace.record(|recorder| recorder.note_of_broker(at, index, format!("halts: {halt}")));
        let broker = &mut self.brokers[index];
        let Some(process) = &mut broker.process else { return };
        if matches!(halt, Halt::Stopped) {
            process.stopped += 1;
            if process.stopped == process.shard_ids().count() {
                self.end_process(index, Death::Stop);
            }
            return;
        }
        let excused = match halt {
            Halt::Stopped => true,
            Halt::Damaged(reason) => self.heed(index, reason),
            Halt::Refused(reason) => reason.contains("master key") && self.may_lack_master_key(index),
            Halt::Io { .. } => {
                broker.disk.faults_fired() != process.faults_at_start && self.is_of_the_disk(index, halt)
            }
        };
        self.oracle
            .require(excused, "NoHalt", || format!("shard {shard} of a broker with a healthy disk halts: {halt}"));
        self.oracle.note_instability(|| format!("broker {} halts: {halt}", index + 1));
        self.outcome.branch("halted on a fault");
        self.end_process(index, Death::Kill);
    }

    /// Crashes a process, or starts its controlled shutdown.
    pub(super) fn die(&mut self, index: usize, death: Death) {
        let now = self.queue.now();
        self.trace.event(now, "die", death as u64);
        if death == Death::Stop {
            self.outcome.fault(FaultClass::Stop);
            self.trace.log(now, format_args!("broker {}", index + 1), || "is asked to stop".to_owned());
            self.brokers[index].leaves_since = now;
            return self.push_input(index, ShardId::CONTROLLER, Input::Leave);
        }
        self.outcome.fault(match death {
            Death::Kill | Death::Stop => FaultClass::Kill,
            Death::PowerLoss => FaultClass::PowerLoss,
            Death::Wipe => FaultClass::Wipe,
        });
        self.end_process(index, death);
    }

    /// The broker's leaderships have been handed over, so its shards stop.
    fn stop_process(&mut self, index: usize) {
        let Some(process) = &self.brokers[index].process else { return };
        process.shard_ids().for_each(|shard| self.push_input(index, shard, Input::Stop));
    }

    /// Ends a process with its connections and open files, and schedules its restart.
    pub(super) fn end_process(&mut self, index: usize, death: Death) {
        let now = self.queue.now();
        self.oracle.process_ended();
        let is_quiet = death == Death::Wipe && self.keeps_quiet(index);
        let broker = &mut self.brokers[index];
        broker.process = None;
        let unsynced = broker.disk.unsynced_bytes();
        let lost = match death {
            Death::PowerLoss => {
                broker.disk.lose_power();
                true
            }
            Death::Wipe => {
                broker.disk.wipe();
                let config = if is_quiet { &broker.config_forgotten } else { &broker.config_after_loss };
                broker.config = Arc::clone(config);
                broker.votes = false;
                self.oracle.disk_lost();
                self.budget.note_loss(index, Loss::Disk(self.oracle.directory_of(index)));
                true
            }
            Death::Kill | Death::Stop => broker.disk.kill(),
        };
        if matches!(death, Death::PowerLoss | Death::Wipe) {
            self.brokers[index].reboot();
        }
        if lost {
            // After a failed sync, the broker gives up what it had only in the page cache.
            self.oracle.power_lost(index);
        }
        self.trace.log(now, format_args!("broker {}", index + 1), || {
            format!("is down ({death:?}), {unsynced} bytes unsynced")
        });
        self.trace.record(|recorder| recorder.ended(now, index, death, unsynced));
        let down = std::mem::replace(&mut self.brokers[index].down, RESTART_AFTER);
        if self.phase != Phase::Stopping {
            self.queue.schedule(now + down, Event::Start { broker: index });
        }
        if std::mem::take(&mut self.brokers[index].goes_silently) {
            self.outcome.branch("machine lost silently");
            self.brokers[index].is_there = false;
        }
        if self.brokers[index].is_there {
            self.hang_up(index);
        }
        self.maybe_over();
    }

    /// Whether a broker that lost its disk restarts with its old configuration, although it may be the first node. The
    /// other nodes must then be able to reach it, so no new fault is injected until they have.
    fn keeps_quiet(&mut self, index: usize) -> bool {
        let now = self.queue.now();
        let until = now + self.brokers[index].down + FOUNDER_CALLED_WITHIN;
        let are_others_well = self
            .brokers
            .iter()
            .enumerate()
            .all(|(other, broker)| other == index || broker.is_ready() && broker.is_sound(now));
        // With the long intervals of an ageing run, the others would contact the first node too late.
        let are_in_time = !self.options.is_ageing;
        let is_quiet = index == 0
            && are_in_time
            && are_others_well
            && self.network.is_undisturbed(now)
            && !self.brokers[index].goes_silently;
        if is_quiet {
            self.budget.keep_quiet_until(until);
        }
        is_quiet
    }

    /// Postpones the scheduled runs of a paused machine's shards.
    pub(super) fn put_off(&mut self, index: usize) {
        let until = self.brokers[index].stalled_until;
        let Some(process) = &mut self.brokers[index].process else { return };
        for shard in process.shard_ids() {
            let hosted = self.brokers[index].process.as_mut().expect("the process still runs").shard(shard);
            if hosted.next_run < until {
                hosted.next_run = SimTime::NEVER;
                self.wake_at(index, shard, until);
            }
        }
    }
}
