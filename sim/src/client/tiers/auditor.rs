//! Reads each covered partition of a restored cluster to its end, and waits until all topics have their replicas again.

use std::time::Duration;

use highwater_core::ids::PartitionId;
use highwater_core::metadata::Image;
use highwater_wire::fetch::FetchPartition;
use highwater_wire::records::Record;
use highwater_wire::{AnyResponse, FetchResponse};

use super::{FETCH_VERSION, fetch_committed};
use crate::client::links::Links;
use crate::client::{Client, ClientEvent, Context};

/// The pause before a retry, and the time that a fetch may wait.
const PAUSE_MS: u16 = 50;

/// A client that reads back the partitions of a restored cluster.
#[derive(Debug)]
pub struct RestoreAuditor {
    /// The context of a request is the committed end offset when it was sent.
    links: Links<i64>,
    /// It reads the last of these.
    unread: Vec<PartitionId>,
    position: i64,
    records: Vec<Record>,
    is_done: bool,
}

impl RestoreAuditor {
    /// An auditor of these partitions.
    pub fn new(unread: Vec<PartitionId>) -> Self {
        Self {
            links: Links::new("restore auditor".to_owned()),
            unread,
            position: 0,
            records: Vec::new(),
            is_done: false,
        }
    }

    fn step(&mut self, context: &mut Context<'_>) {
        context.wake_after(Duration::from_millis(PAUSE_MS.into()));
        let Some(image) = context.oracle.newest_image().filter(|_| self.links.in_flight() == 0) else { return };
        match self.unread.last() {
            Some(id) => self.fetch(*id, &image, context),
            None => self.is_done = image.topics().all(|topic| image.replication_goal(topic.id).is_none()),
        }
    }

    fn fetch(&mut self, id: PartitionId, image: &Image, context: &mut Context<'_>) {
        let Some((topic, row)) = image.topic_by_id(id.topic).zip(image.partition(id)) else { return };
        let Some(leader) = row.leader.map(|leader| leader.0 as usize - 1) else { return };
        let link = self.links.to(leader);
        if !link.is_connected() {
            return link.dial(leader, context);
        }

        self.position = self.position.max(context.oracle.restored_start(id));
        let partition = FetchPartition {
            partition: id.index.0,
            current_leader_epoch: row.leader_epoch.0,
            fetch_offset: self.position,
            partition_max_bytes: 8 << 20,
            ..Default::default()
        };
        let end = context.oracle.committed_end((&topic.name, id.index.0));
        link.ask(fetch_committed(topic, partition, PAUSE_MS.into()), FETCH_VERSION, end, context);
    }

    fn handle_records(&mut self, committed_end: i64, response: &FetchResponse, context: &mut Context<'_>) {
        let row = response.responses.first().and_then(|topic| topic.partitions.first());
        let Some(row) = row.filter(|row| row.error_code == 0) else { return };
        let (records, next) = context.oracle.committed_records(row, self.position);
        self.records.extend(records);
        self.position = next;

        // A transaction that stays open keeps it from getting there.
        if next >= row.high_watermark.max(committed_end) {
            let id = self.unread.pop().expect("it was fetched");
            context.oracle.judge_restored(id, &std::mem::take(&mut self.records), next);
            self.position = 0;
        }
        self.step(context);
    }
}

impl Client for RestoreAuditor {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken if !self.is_done => self.step(context),
            ClientEvent::Connected(id) => _ = self.links.connected(id),
            ClientEvent::Frame(id, frame) => {
                if let Some((_, end, AnyResponse::Fetch(response))) = self.links.answer(id, &frame, context) {
                    self.handle_records(end, &response, context);
                }
            }
            ClientEvent::Closed(id) => drop(self.links.closed(id)),
            ClientEvent::Woken | ClientEvent::Healed | ClientEvent::Quiet => {}
        }
    }

    fn is_done(&self) -> bool {
        self.is_done
    }

    fn describe(&self) -> String {
        match self.unread.last() {
            Some(id) => format!("{} is at {} in partition {id}", self.links.name(), self.position),
            None => "restored topics lack replicas".to_owned(),
        }
    }
}
