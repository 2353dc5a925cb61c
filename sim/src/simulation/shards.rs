//! Each shard's loop, executed turn by turn, with its messages and background jobs.

use highwater_core::Input;
use highwater_core::ids::{JobId, ShardId};
use highwater_core::message::ShardMessage;
use highwater_core::outbox::{Job, Outbox};

use super::disk_watch::judge_turn;
use super::triggered_faults::TriggeredFaults;
use super::{Environment, Event, Inside};
use crate::oracle::Violation;

/// Runs the turns of all shards, and shows the state after each to the oracle.
#[derive(Default)]
pub(super) struct ShardLoop {
    /// An empty outbox, which stands in for a shard's own while that is delivered.
    spare_outbox: Option<Box<Outbox>>,
}

/// The result of a shard's turn.
pub(super) struct Turn {
    /// Its effects; `None` if they are held back until its disk calls return.
    pub outbox: Option<Box<Outbox>>,
    pub has_new_image: bool,
    pub has_replicas: bool,
}

impl ShardLoop {
    /// One turn of a shard's loop: a batch of inputs, then everything that is due. Returns `None` if the shard is not
    /// to run now, or makes no progress.
    pub fn run(
        &mut self,
        env: &mut Environment,
        triggers: &mut TriggeredFaults,
        index: usize,
        shard: ShardId,
    ) -> Option<Turn> {
        let at = env.queue.now();
        let broker = &mut env.brokers[index];
        let hosted = broker.process.as_mut()?.shard(shard);
        if !hosted.begins_run(at) {
            return None;
        }

        let now = broker.clock.now(at);
        let calls_before = broker.disk.calls();
        let inputs_max = if env.process_rng.chance(100) { 1 } else { usize::MAX };
        let Some((calls, due)) = hosted.run(now, inputs_max) else {
            let due = hosted.machine.poll_timeout();
            let witness = format!("the timeout {due:?} of shard {shard} stays due however often it is handled");
            env.oracle.violate(Violation { property: "Progress", witness });
            return None;
        };

        hosted.maybe_check(env.options.runs_per_check);
        let image = hosted.new_image();
        let has_replicas = hosted.machine.partitions().is_some();
        if let Some(partitions) = hosted.machine.partitions() {
            env.trace.record(|recorder| recorder.replicas(at, index, shard, partitions));
            env.oracle.replicas_changed((at, now), (index, broker.incarnation, shard), partitions);
            if let Some(image) = partitions.adopted() {
                env.oracle.image_adopted(at, (index, broker.incarnation, shard), image);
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
            env.oracle.quorum_moved(index, broker.incarnation, quorum);
        }

        let outbox = std::mem::replace(&mut hosted.outbox, self.spare_outbox.take().unwrap_or_default());
        let more = !hosted.inbox.is_empty();
        let due = due.map(|due| broker.clock.reaches(due));
        let made = broker.disk.calls().since(calls_before);
        let outbox = match broker.pace.returns(made, at) {
            None => Some(outbox),
            Some(returns) => {
                if env.oracle.violation().is_some() {
                    // The run ends before the calls return, and these events show what the shard did wrong.
                    outbox.events.iter().for_each(|event| env.trace.core_event(at, (index, shard), event));
                }
                hosted.held = Some((returns, outbox));
                let event =
                    Event::Inside { broker: index, incarnation: broker.incarnation, shard, what: Inside::CallsReturn };
                env.queue.schedule(returns, event);
                judge_turn(env, index, shard, returns);
                None
            }
        };

        env.trace.event(at, "run", u64::from(shard.0));
        env.trace.number(calls as u64);
        if more {
            env.wake(index, shard);
        }
        if let Some(due) = due {
            env.wake_at(index, shard, due);
        }

        for (trigger, broker) in env.oracle.take_triggers() {
            triggers.maybe_trigger_fault(env, trigger, broker);
        }
        triggers.follow_log_steps(env, index, shard);

        // Before the events, since a shutdown may rely on what this same step has committed.
        if let Some(image) = &image {
            env.oracle.image_shown(index, env.brokers[index].incarnation, image);
        }
        Some(Turn { outbox, has_new_image: image.is_some(), has_replicas })
    }

    /// Gives a drained outbox back to its shard.
    pub fn return_outbox(&mut self, env: &mut Environment, index: usize, shard: ShardId, outbox: Box<Outbox>) {
        if let Some(process) = &mut env.brokers[index].process {
            let spare = std::mem::replace(&mut process.shard(shard).outbox, outbox);
            self.spare_outbox = Some(spare).filter(|spare| spare.is_empty());
        }
    }
}

/// Releases a blocked shard's outbox, if its disk calls have returned and its machine is not paused.
pub(super) fn calls_return(env: &mut Environment, index: usize, shard: ShardId) -> Option<Box<Outbox>> {
    let now = env.queue.now();
    let broker = &mut env.brokers[index];
    let stalled_until = broker.stalled_until;
    let process = broker.process.as_mut()?;
    let held = &mut process.shard(shard).held;
    if held.as_ref().is_some_and(|(returns, _)| *returns <= now) && stalled_until > now {
        let event = Event::Inside { broker: index, incarnation: broker.incarnation, shard, what: Inside::CallsReturn };
        env.queue.schedule(stalled_until, event);
        return None;
    }
    held.take_if(|(returns, _)| *returns <= now).map(|(_, outbox)| outbox)
}

/// Sends a message to another shard of the same process.
pub(super) fn send_to_shard(env: &mut Environment, index: usize, shard: ShardId, to: ShardId, message: ShardMessage) {
    let at = env.queue.now() + env.options.scheduling.pick(&mut env.process_rng);
    let incarnation = env.brokers[index].incarnation;
    let Some(process) = &mut env.brokers[index].process else { return };
    let at = process.arrival(shard, to, at);
    let what = Inside::Message { from: shard, message };
    env.queue.schedule(at, Event::Inside { broker: index, incarnation, shard: to, what });
}

/// Starts a background job, whose work is done when it ends.
pub(super) fn begin_job(env: &mut Environment, index: usize, shard: ShardId, job: JobId, work: Box<Job>) {
    let at = env.queue.now() + env.options.job.pick(&mut env.process_rng);
    let incarnation = env.brokers[index].incarnation;
    env.queue.schedule(at, Event::Inside { broker: index, incarnation, shard, what: Inside::JobEnds { job, work } });
}

pub(super) fn job_ends(env: &mut Environment, index: usize, shard: ShardId, job: JobId, work: Box<Job>) {
    let broker = &env.brokers[index];
    if let Some(until) = broker.pace.reads_hang_until(env.queue.now()) {
        let what = Inside::JobEnds { job, work };
        return env
            .queue
            .schedule(until, Event::Inside { broker: index, incarnation: broker.incarnation, shard, what });
    }
    env.push_input(index, shard, Input::JobDone { job, output: work.run().into() });
}
