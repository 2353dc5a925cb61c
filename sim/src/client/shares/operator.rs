//! Configures the share groups and creates their topics. Then it changes settings, reassigns partitions, resets a
//! group, redrives and deletes records, and watches the lag. After the heal it gives every group a dead-letter topic,
//! which reveals the letters that the group has kept.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_client_machine::admin::share_groups;
use highwater_core::metadata::{Image, OFFSETS_TOPIC};
use highwater_wire::redrive_records::RedriveOutcome;
use highwater_wire::{
    AnyRequest, AnyResponse, DescribeShareGroupOffsetsResponse, ErrorCode, FindCoordinatorRequest,
    RedriveRecordsRequest, RequestMessage, Uuid,
};

use super::{Stage, coordinator_of, leader_of, requests};
use crate::client::links::Links;
use crate::client::{Client, ClientEvent, Context};
use crate::clock::SimTime;
use crate::options::{Cleanup, ShareGroupOptions, ShareOptions};
use crate::oracle::shares::{JOBS, Job, LETTERS, Outcome, RESET_GROUP};
use crate::rng::Stream;

/// The request timeout before and after the heal.
const PATIENCE: Duration = Duration::from_secs(1);
const PATIENCE_AFTER_HEAL: Duration = Duration::from_secs(5);

/// The time between two requests, before and after the groups' topic exists.
const SETUP_THINK: Duration = Duration::from_millis(15);
const THINK: Duration = Duration::from_millis(100);

/// An operator that sets up share groups and keeps changing them.
#[derive(Debug)]
pub struct Operator {
    brokers: usize,
    options: ShareOptions,
    rng: Stream,
    links: Links<About>,
    stage: Stage,
    /// When the dead-letter topic is due; `None` until the groups' topic exists.
    letter_topic_at: Option<SimTime>,
    /// The groups whose final offsets it has not seen.
    awaited: BTreeSet<usize>,
    last_described: Option<DescribeShareGroupOffsetsResponse>,
}

#[derive(Debug)]
enum About {
    /// A group's offsets, with the stage in which they were requested.
    Offsets(usize, Stage),
    Redrive(Job),
    Reset,
    /// A request whose effect shows in the metadata or in the log.
    Anything,
}

impl Operator {
    pub(super) fn new(brokers: usize, options: &ShareOptions, stage: Stage, rng: Stream) -> Self {
        Self {
            brokers,
            options: options.clone(),
            rng,
            links: Links::new("share operator".to_owned()),
            stage,
            letter_topic_at: None,
            awaited: (0..options.groups.len()).collect(),
            last_described: None,
        }
    }

    fn step(&mut self, context: &mut Context<'_>) {
        let is_chaos = self.stage == Stage::Chaos;
        self.links.lose_patience(if is_chaos { PATIENCE } else { PATIENCE_AFTER_HEAL }, None, context);
        let Some(image) = context.oracle.newest_image().filter(|_| self.links.in_flight() == 0) else { return };
        if self.maybe_set_up(&image, context) {
            return;
        }

        let is_reset_due = is_chaos && self.options.reset_at.is_some_and(|at| at <= context.now);
        context.oracle.shares.stopped_group = is_reset_due.then_some(RESET_GROUP);
        if is_reset_due {
            return self.reset(&image, context);
        }

        let partition = self.rng.below(self.options.partitions as u64) as i32;
        if is_chaos && self.options.changes_settings && self.rng.chance(200) {
            return self.change_setting(context);
        }
        if is_chaos && self.options.reassigns && self.rng.chance(300) {
            return self.reassign(&image, partition, context);
        }
        match self.rng.below(6) {
            0 if is_chaos && self.options.cleanup == Cleanup::DeleteRecords => self.delete(&image, partition, context),
            1..=3 if is_chaos && self.options.redrives => self.redrive(&image, partition, context),
            0..=4 if self.stage < Stage::Quiet => {}
            _ => self.describe_offsets(&image, context),
        }
    }

    /// Requests the next thing that is missing, and returns whether there is one. The groups are configured first, so a
    /// broker that knows their topic knows their settings.
    fn maybe_set_up(&mut self, image: &Image, context: &mut Context<'_>) -> bool {
        let broker = self.rng.index(self.brokers);
        let is_healed = self.stage > Stage::Chaos;
        let lacks_letter_topic =
            |group: &&ShareGroupOptions| is_healed && image.share_config(&group.name).dead_letter_topic.is_none();
        if self.options.groups.iter().any(|group| image.group_configs(&group.name).is_empty()) {
            self.ask(broker, requests::configure(&self.options.groups), 1, About::Anything, context);
        } else if image.topic(JOBS).is_none() {
            self.ask(broker, requests::create_jobs(&self.options, self.brokers), 7, About::Anything, context);
        } else if image.topic(OFFSETS_TOPIC).is_none() {
            let request = FindCoordinatorRequest { key: self.options.groups[0].name.clone(), ..Default::default() };
            self.ask(broker, request, 3, About::Anything, context);
        } else if self.is_letter_topic_due(context.now) && image.topic(LETTERS).is_none() {
            self.ask(broker, requests::create_letters(&self.options, self.brokers), 7, About::Anything, context);
        } else if let Some(group) = self.options.groups.iter().find(lacks_letter_topic) {
            self.ask(broker, requests::set_letter_topic(group), 1, About::Anything, context);
        } else {
            return false;
        }
        true
    }

    fn is_letter_topic_due(&mut self, now: SimTime) -> bool {
        let due = *self.letter_topic_at.get_or_insert(now + self.options.letter_topic_after);
        self.stage > Stage::Chaos || due <= now && self.options.groups.iter().any(|group| group.has_letters)
    }

    fn change_setting(&mut self, context: &mut Context<'_>) {
        let broker = self.rng.index(self.brokers);
        let request = requests::change_setting(self.rng.pick(&self.options.groups), &mut self.rng);
        self.ask(broker, request, 1, About::Anything, context);
    }

    /// Gives a partition other followers, which starts a new epoch of the same leader.
    fn reassign(&mut self, image: &Image, partition: i32, context: &mut Context<'_>) {
        let Some((leader, (id, _))) = leader_of(image, partition).zip(image.partition_named((JOBS, partition))) else {
            return;
        };
        let mut others: Vec<_> = (0..self.brokers).filter(|broker| *broker != leader).collect();
        let followers = (0..self.rng.between(1, 2)).map(|_| others.swap_remove(self.rng.index(others.len())));
        let replicas = [leader].into_iter().chain(followers).map(|broker| broker as i32 + 1).collect();

        context.oracle.reassignment_asked(id);
        context.oracle.reassignment_unclear(id);
        self.ask(leader, requests::reassign(partition, replicas), 1, About::Anything, context);
    }

    /// Requests the reset once the group's consumers have stopped. It is repeated only if it has certainly failed.
    fn reset(&mut self, image: &Image, context: &mut Context<'_>) {
        let group = &self.options.groups[RESET_GROUP];
        let have_stopped = context.oracle.shares.stopped_workers.len() == group.workers.len();
        let Some(coordinator) = coordinator_of(image, &group.name).filter(|_| have_stopped) else { return };
        if !self.links.to(coordinator).is_connected() {
            return self.links.to(coordinator).dial(coordinator, context);
        }

        let request = requests::reset_to_beginning(&group.name, self.options.partitions);
        self.options.reset_at = None;
        context.oracle.shares.begin_reset(context.now);
        self.ask(coordinator, request, 0, About::Reset, context);
    }

    fn delete(&mut self, image: &Image, partition: i32, context: &mut Context<'_>) {
        let Some((leader, (id, _))) = leader_of(image, partition).zip(image.partition_named((JOBS, partition))) else {
            return;
        };
        let offset = (context.oracle.committed_end((JOBS, partition)) - self.rng.below(20) as i64).max(0);
        context.oracle.delete_of_jobs_asked(id, offset);
        self.ask(leader, requests::delete_records(partition, offset), 2, About::Anything, context);
    }

    fn redrive(&mut self, image: &Image, partition: i32, context: &mut Context<'_>) {
        let Some((leader, topic)) = leader_of(image, partition).zip(image.topic(JOBS)) else { return };
        if !self.links.to(leader).is_connected() {
            return self.links.to(leader).dial(leader, context);
        }
        let Some(job) = context.oracle.shares.begin_redrive(partition, context.now, &mut self.rng) else { return };
        let request = RedriveRecordsRequest {
            group_id: self.options.groups[job.group].name.clone(),
            topic_id: Uuid(topic.id.0),
            partition_index: partition,
            offsets: vec![job.offset],
            ..Default::default()
        };
        self.ask(leader, request, 0, About::Redrive(job), context);
    }

    fn describe_offsets(&mut self, image: &Image, context: &mut Context<'_>) {
        let group = *self.rng.pick(&Vec::from_iter(self.awaited.iter().copied()));
        let name = &self.options.groups[group].name;
        if let Some(coordinator) = coordinator_of(image, name) {
            self.ask(coordinator, requests::describe_offsets(name), 1, About::Offsets(group, self.stage), context);
        }
    }

    /// Sends a request to a broker, or connects instead.
    fn ask<R: RequestMessage + Into<AnyRequest>>(
        &mut self,
        broker: usize,
        request: R,
        version: i16,
        about: About,
        context: &mut Context<'_>,
    ) {
        let link = self.links.to(broker);
        if link.is_connected() { link.ask(request, version, about, context) } else { link.dial(broker, context) }
    }

    fn handle_response(&mut self, about: About, response: AnyResponse, context: &mut Context<'_>) {
        context.trace.log(context.now, self.links.name(), || format!("{about:?}: {response:?}"));
        match (about, response) {
            (About::Offsets(group, stage), AnyResponse::DescribeShareGroupOffsets(response)) => {
                self.handle_offsets(group, stage, &response, context);
                self.last_described = Some(response);
            }
            (About::Redrive(job), AnyResponse::RedriveRecords(response)) if response.error_code == 0 => {
                if response.outcomes == [RedriveOutcome::Redriven as i8] {
                    context.oracle.count("share: record redriven");
                    context.oracle.shares.end_redrive(job, Outcome::Confirmed(context.now));
                } else {
                    context.oracle.shares.end_redrive(job, Outcome::Refused);
                }
            }
            (About::Reset, AnyResponse::AlterShareGroupOffsets(response)) => match share_groups::alter_error(&response)
            {
                None => {
                    context.oracle.count("share: group reset");
                    context.oracle.shares.end_reset(Outcome::Confirmed(context.now));
                }
                Some(ErrorCode::NonEmptyGroup) => {
                    context.oracle.shares.end_reset(Outcome::Refused);
                    self.options.reset_at = Some(context.now);
                }
                Some(_) => {}
            },
            _ => {}
        }
    }

    fn handle_offsets(
        &mut self,
        group: usize,
        asked_in: Stage,
        response: &DescribeShareGroupOffsetsResponse,
        context: &mut Context<'_>,
    ) {
        let rows = response.groups.iter().flat_map(|group| &group.topics).flat_map(|topic| &topic.partitions);
        let mut final_rows = 0;
        for row in rows.filter(|row| row.error_code == 0 && row.start_offset >= 0) {
            let start = Job { group, partition: row.partition_index, offset: row.start_offset };
            let judged = context.oracle.shares.judge_start(start);
            context.oracle.note(judged);

            let is_drained = [row.lag, row.retrying, row.pending_dead_letters] == [0; 3]
                && start.offset == context.oracle.committed_end((JOBS, start.partition));
            if asked_in == Stage::Quiet && is_drained {
                let judged = context.oracle.shares.judge_drained(start);
                context.oracle.note(judged);
            }
            final_rows += i32::from(asked_in == Stage::Audit || asked_in == Stage::Quiet && is_drained);
        }

        if final_rows == self.options.partitions {
            self.awaited.remove(&group);
        }
        if self.awaited.is_empty() {
            context.oracle.shares.is_drained = true;
            self.links.hang_up(context);
        }
    }
}

impl Client for Operator {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken if self.awaited.is_empty() => {}
            ClientEvent::Woken => {
                context.wake_after(if self.letter_topic_at.is_some() { THINK } else { SETUP_THINK });
                self.step(context);
            }
            ClientEvent::Connected(id) => {
                if self.links.connected(id) {
                    self.step(context);
                }
            }
            ClientEvent::Frame(id, frame) => {
                if let Some((_, about, response)) = self.links.answer(id, &frame, context) {
                    self.handle_response(about, response, context);
                }
            }
            ClientEvent::Closed(id) => drop(self.links.closed(id)),
            ClientEvent::Healed => self.stage = Stage::Healed,
            ClientEvent::Quiet => self.stage = Stage::Quiet,
        }
    }

    fn is_done(&self) -> bool {
        self.stage < Stage::Quiet || self.awaited.is_empty()
    }

    fn describe(&self) -> String {
        format!("the share groups {:?} are not drained: {:?}", self.awaited, self.last_described)
    }
}
