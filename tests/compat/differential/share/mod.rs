//! Conversations with share groups: those of `conversations.txt`, random ones, and one for each denied operation.
//!
//! They come after all other sequences, because they make Kafka create `__share_group_state`, which would then appear
//! in every list of topics.
//!
//! Deliberately absent: fetches from several partitions that have records, since each broker chooses its own order.

mod command;
mod groups;
mod random;
mod records;

use std::collections::BTreeMap;
use std::io;

use highwater_wire::alter_configs::AlterConfigsResource;
use highwater_wire::describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup;
use highwater_wire::share_fetch::AcquiredRecords;
use highwater_wire::{
    AlterConfigsRequest, AnyRequest, AnyResponse, DescribeShareGroupOffsetsRequest, FindCoordinatorRequest,
    ShareAcknowledgeRequest, ShareGroupHeartbeatRequest, Uuid,
};

use self::command::Command;
use crate::dice::Dice;
use crate::ids::{Ids, Who};
use crate::model::Model;
use crate::side::Side;
use crate::step::Step;
use crate::world::{expect_none, poll};

const GROUP: &str = "queue";
const TOPIC: &str = "jobs";
const MEMBERS: [&str; 2] = ["a", "b"];
const GROUP_RESOURCE: i8 = 32;
const CLOSING: i32 = -1;

/// A sequence of requests about a share group.
#[derive(Clone, Debug)]
pub struct Conversation {
    /// The name for `--conversation`.
    pub name: String,
    /// The commands, each with its line number.
    script: Vec<(u32, String)>,
    /// If set, random commands follow the script.
    seed: Option<u64>,
}

/// What Kafka has told the members, by member id.
#[derive(Debug, Default)]
pub struct Members(BTreeMap<String, Member>);

#[derive(Clone, Debug, Default)]
struct Member {
    epoch: i32,
    next_session_epoch: i32,
    /// Every range that it has acquired, the latest last.
    acquired: Vec<AcquiredRecords>,
}

impl Conversation {
    /// The conversations of a run, with `random_count` random ones. Denials need an authorizer.
    pub fn all(seed: u64, random_count: u64, has_authorizer: bool) -> Vec<Self> {
        let mut all = Vec::new();
        for written in Self::parse(include_str!("conversations.txt")) {
            match written.name.as_str() {
                "denied" if has_authorizer => all.extend(written.with_each_denial()),
                "denied" => {}
                "random" => all.extend((0..random_count).map(|number| Self {
                    name: format!("random-{number}"),
                    seed: Some(seed.wrapping_mul(1_000_003).wrapping_add(number)),
                    ..written.clone()
                })),
                _ => all.push(written),
            }
        }
        all
    }

    /// The source of its steps. A scripted step has the number of its line.
    pub fn steps(&self) -> impl FnMut(&Model, u32) -> Option<Step> {
        let mut dice = self.seed.map(Dice::new);
        move |model, index| match self.script.get(index as usize) {
            Some((line, text)) => Some(Command::parse(text, model).step(*line)),
            None => {
                let dice = dice.as_mut().filter(|_| index < random::STEPS)?;
                Some(Command::parse(&random::command(dice, &model.share), model).step(index))
            }
        }
    }

    fn parse(text: &str) -> Vec<Self> {
        let mut all = Vec::<Self>::new();
        for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            match line.strip_prefix("== ") {
                Some(name) => all.push(Self { name: name.to_owned(), script: Vec::new(), seed: None }),
                None => all.last_mut().expect("a name comes first").script.push((number, line.to_owned())),
            }
        }
        all
    }

    fn with_each_denial(&self) -> Vec<Self> {
        let mut all = Vec::new();
        for resource in ["group", "topic"] {
            for operation in ["read", "describe", "delete", "all"] {
                let denial = format!("resource={resource} operation={operation}");
                let script = self.script.iter().map(|(line, text)| (*line, text.replace("EACH", &denial))).collect();
                all.push(Self { name: format!("denied-{resource}-{operation}"), script, seed: None });
            }
        }
        all
    }
}

impl Members {
    /// Follows a response of Kafka's.
    pub fn learn(&mut self, request: &AnyRequest, response: &AnyResponse) {
        match (request, response) {
            (AnyRequest::ShareGroupHeartbeat(request), AnyResponse::ShareGroupHeartbeat(response))
                if response.error_code == 0 =>
            {
                self.entry(Some(&request.member_id)).epoch = response.member_epoch.max(0);
            }
            (AnyRequest::ShareFetch(request), AnyResponse::ShareFetch(response)) if response.error_code == 0 => {
                let member = self.entry(request.member_id.as_deref());
                member.next_session_epoch = request.share_session_epoch + 1;
                for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
                    member.acquired.extend_from_slice(&partition.acquired_records);
                }
            }
            (AnyRequest::ShareAcknowledge(request), AnyResponse::ShareAcknowledge(response))
                if response.error_code == 0 =>
            {
                self.entry(request.member_id.as_deref()).next_session_epoch = request.share_session_epoch + 1;
            }
            _ => {}
        }
    }

    fn member(&self, id: &str) -> Member {
        self.0.get(id).cloned().unwrap_or_default()
    }

    fn entry(&mut self, id: Option<&str>) -> &mut Member {
        self.0.entry(id.unwrap_or_default().to_owned()).or_default()
    }
}

/// Replaces our names of topics with a broker's ids.
pub fn translate(request: &mut AnyRequest, who: Who, ids: &Ids) {
    let names: Vec<&mut Uuid> = match request {
        AnyRequest::ShareFetch(fetch) => {
            let forgotten = fetch.forgotten_topics_data.iter_mut().map(|topic| &mut topic.topic_id);
            fetch.topics.iter_mut().map(|topic| &mut topic.topic_id).chain(forgotten).collect()
        }
        AnyRequest::ShareAcknowledge(request) => request.topics.iter_mut().map(|topic| &mut topic.topic_id).collect(),
        _ => return,
    };
    for name in names {
        *name = ids.topics.id(who, name);
    }
}

/// Makes Kafka create the topic of its share coordinator, and waits for it.
pub fn wait_for_coordinator(kafka: &mut Side) -> io::Result<()> {
    let coordinator_keys = vec![format!("{GROUP}:{}:0", Uuid(2))];
    let find = FindCoordinatorRequest { key_type: 2, coordinator_keys, ..Default::default() };
    poll("finding the share coordinator", || Ok(kafka.ask(&find, 6)?.coordinators[0].error_code == 0))
}

/// Waits until Kafka has state for the topic after a successful heartbeat. It creates that in the background.
pub fn wait_for_state(kafka: &mut Side, heartbeat: &ShareGroupHeartbeatRequest) -> io::Result<()> {
    if heartbeat.member_epoch != 0 || !heartbeat.subscribed_topic_names.iter().flatten().any(|name| name == TOPIC) {
        return Ok(());
    }
    let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: heartbeat.group_id.clone(), topics: None }];
    let describe = DescribeShareGroupOffsetsRequest { groups };
    poll("initializing share partitions", || {
        Ok(kafka.ask(&describe, 0)?.groups[0].topics.iter().any(|topic| topic.topic_name == TOPIC))
    })
}

/// Removes the sessions and the configuration, which outlive their group.
pub fn reset(side: &mut Side) -> io::Result<()> {
    for member in MEMBERS {
        let close = ShareAcknowledgeRequest {
            group_id: Some(GROUP.to_owned()),
            member_id: Some(member.to_owned()),
            share_session_epoch: CLOSING,
            ..Default::default()
        };
        side.ask(&close, 2)?;
    }

    let group =
        AlterConfigsResource { resource_type: GROUP_RESOURCE, resource_name: GROUP.to_owned(), configs: Vec::new() };
    let response = side.ask(&AlterConfigsRequest { resources: vec![group], validate_only: false }, 2)?;
    expect_none(response.responses[0].error_code, "resetting the share group's configuration")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_of_every_conversation_can_be_encoded() {
        for conversation in Conversation::all(1, 3, true) {
            let mut next = conversation.steps();
            let steps = (0..).map_while(|index| next(&Model::default(), index));
            let frames: Vec<_> = steps.map(|step| step.frame(Who::Kafka, &Ids::default(), 0)).collect();
            assert!(frames.len() > 1, "{}", conversation.name);
        }
    }
}
