//! Plays sequences, holds what differs against what is known, and makes what is not known as short as it can be.

use std::io;

use highwater_wire::{AnyRequest, ApiKey};

use crate::compare::Difference;
use crate::differences::Known;
use crate::findings::{Findings, failure, pattern};
use crate::ids::Ids;
use crate::model::Model;
use crate::shrink;
use crate::side::Answer;
use crate::step::Step;

/// Two brokers, or what stands for them.
pub trait Brokers {
    /// Empties both and forgets their ids.
    ///
    /// # Errors
    /// A broker cannot be reached, or does not do as it is told.
    fn reset(&mut self) -> io::Result<()>;

    /// Asks both and compares what they say.
    ///
    /// # Errors
    /// A broker cannot be reached.
    fn play(&mut self, step: &Step) -> io::Result<Outcome>;

    /// The ids that were seen since the last reset.
    fn ids(&self) -> &Ids;
}

/// What both brokers did with a step.
#[derive(Debug)]
pub struct Outcome {
    /// Kafka's answer.
    pub kafka: Answer,
    /// Highwater's answer.
    pub highwater: Answer,
    /// Where they differ.
    pub differences: Vec<Difference>,
    /// Where logs end by now, after a request whose answer does not tell: topic, partition, offset.
    pub ends: Vec<(String, i32, i64)>,
}

/// A run over many sequences.
#[derive(Debug)]
pub struct Run<'a, B, W> {
    /// Who is asked.
    pub brokers: &'a mut B,
    /// What is known to differ.
    pub known: &'a mut Known,
    /// Where unexplained differences are printed.
    pub out: W,
    /// Whether they are made shorter first.
    pub shrink: bool,
    /// What was found.
    pub findings: Findings,
}

/// Different unexplained differences that are made shorter and printed.
const PRINTED_MAX: usize = 12;

impl<B: Brokers, W: io::Write> Run<'_, B, W> {
    /// Plays one sequence to its end, or to where the brokers' states part. `next` draws its steps, and `how` says how
    /// it is played again.
    ///
    /// # Errors
    /// A broker cannot be reached.
    pub fn play_sequence(&mut self, how: &str, mut next: impl FnMut(&Model, u32) -> Option<Step>) -> io::Result<()> {
        self.brokers.reset()?;
        self.findings.sequences += 1;
        let mut model = Model::default();
        let mut steps = Vec::new();
        while let Some(step) = next(&model, u32::try_from(steps.len()).expect("sequences are short")) {
            let in_step = |error: io::Error| io::Error::new(error.kind(), format!("{error}, {how}, at {step:?}"));
            let mut outcome = self.brokers.play(&step).map_err(in_step)?;
            model.transactional.mark_known_cases(&step.request, &mut outcome.differences);
            steps.push(step.clone());
            self.findings.requests += 1;
            self.findings.coverage.add(step.api(), step.version, &outcome.kafka);
            if self.judge(&step, &outcome, &steps, how)? || has_parted(&step, &outcome) {
                break;
            }
            learn(&mut model, &step, &outcome, self.brokers.ids());
        }
        Ok(())
    }

    /// Counts the differences. True if one of them was played again, so that the sequence is over.
    fn judge(&mut self, step: &Step, outcome: &Outcome, steps: &[Step], how: &str) -> io::Result<bool> {
        for difference in &outcome.differences {
            if self.known.explain(step.api(), step.version, difference) {
                self.findings.explained += 1;
                continue;
            }
            let is_new = self.findings.add_unexplained(step, difference, how) == 1;
            if !is_new || (self.shrink && self.findings.seen.len() > PRINTED_MAX) {
                continue;
            }
            if !self.shrink {
                let how = format!("{how}, step {}", step.number);
                self.out.write_all(failure(difference, std::slice::from_ref(step), &how).as_bytes())?;
                continue;
            }
            let shortest = self.shortest(steps, difference)?;
            let how = format!("{how}, the shortest that shows it");
            self.out.write_all(failure(difference, &shortest, &how).as_bytes())?;
            return Ok(true);
        }
        Ok(false)
    }

    fn shortest(&mut self, steps: &[Step], difference: &Difference) -> io::Result<Vec<Step>> {
        let wanted = pattern(difference);
        shrink::shrink(steps.to_vec(), |steps| {
            self.brokers.reset()?;
            let mut last = Vec::new();
            for step in steps {
                last = self.brokers.play(step)?.differences;
            }
            Ok(last.iter().any(|found| pattern(found) == wanted))
        })
    }
}

/// Updates the model with what a step has done.
pub fn learn(model: &mut Model, step: &Step, outcome: &Outcome, ids: &Ids) {
    model.learn_ends(&outcome.ends);
    if let Answer::Response(response) = &outcome.kafka {
        model.learn(step, response, ids);
    } else if outcome.kafka == Answer::Closed && outcome.highwater == Answer::Closed {
        // A fetch session of Highwater's belongs to the shard that serves its connection.
        model.sessions.clear();
    }
}

/// Whether the brokers hold different things from here on, or may.
fn has_parted(step: &Step, outcome: &Outcome) -> bool {
    // What a closed connection leaves behind of a request for several partitions, nobody is told.
    let is_untold = outcome.kafka == Answer::Closed && step.is_silent() && step.partitions() > 1;
    is_untold || outcome.differences.iter().any(|difference| parts_states(step, difference))
}

/// Whether one broker did what the other refused.
fn parts_states(step: &Step, difference: &Difference) -> bool {
    // Sessions are changed by whoever asks.
    if let AnyRequest::Fetch(fetch) = &step.request
        && fetch.session_epoch != -1
        && difference.path == "error_code"
    {
        return true;
    }
    let is_success = |side: &str| matches!(side, "NONE" | "present" | "silent");
    let is_outcome = difference.path.ends_with("error_code") || difference.path == "(connection)";
    let is_row = difference.path.contains("partition_responses[") && difference.path.ends_with(']');
    changes_state(step)
        && (is_outcome || is_row)
        && (is_success(&difference.kafka) || is_success(&difference.highwater))
}

fn changes_state(step: &Step) -> bool {
    match &step.request {
        AnyRequest::Metadata(metadata) => metadata.allow_auto_topic_creation,
        request => matches!(
            request.key(),
            ApiKey::Produce
                | ApiKey::CreateTopics
                | ApiKey::DeleteTopics
                | ApiKey::CreatePartitions
                | ApiKey::AlterConfigs
                | ApiKey::IncrementalAlterConfigs
                | ApiKey::DeleteRecords
                | ApiKey::InitProducerId
                | ApiKey::AddPartitionsToTxn
                | ApiKey::AddOffsetsToTxn
                | ApiKey::TxnOffsetCommit
                | ApiKey::EndTxn
                | ApiKey::WriteTxnMarkers
        ),
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::create_topics::{CreatableTopic, CreateTopicsRequest};
    use highwater_wire::list_groups::ListGroupsRequest;
    use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic};
    use highwater_wire::{AnyResponse, ApiVersionsRequest, ErrorCode};

    use super::*;
    use crate::compare::compare;

    /// Two brokers that know of topics what Metadata tells, of which the second gives a wrong error code for those that
    /// exist.
    #[derive(Default)]
    struct Planted {
        topics: Vec<String>,
        ids: Ids,
        wrong: Option<ErrorCode>,
    }

    impl Planted {
        fn answer(&self, step: &Step, existing: ErrorCode) -> Answer {
            let AnyRequest::Metadata(request) = &step.request else { return Answer::Silence };
            let topics = request.topics.iter().flatten().map(|topic| {
                let exists = topic.name.as_ref().is_some_and(|name| self.topics.contains(name));
                let code = if exists { existing } else { ErrorCode::UnknownTopicOrPartition };
                MetadataResponseTopic { name: topic.name.clone(), error_code: code.code(), ..Default::default() }
            });
            Answer::Response(AnyResponse::Metadata(MetadataResponse { topics: topics.collect(), ..Default::default() }))
        }
    }

    impl Brokers for Planted {
        fn reset(&mut self) -> io::Result<()> {
            self.topics.clear();
            Ok(())
        }

        fn play(&mut self, step: &Step) -> io::Result<Outcome> {
            if let AnyRequest::CreateTopics(request) = &step.request {
                self.topics.extend(request.topics.iter().map(|topic| topic.name.clone()));
            }
            let kafka = self.answer(step, ErrorCode::None);
            let highwater = self.answer(step, self.wrong.unwrap_or(ErrorCode::None));
            let differences = compare(step, &kafka, &highwater, &mut self.ids, [&[], &[]]);
            Ok(Outcome { kafka, highwater, differences, ends: Vec::new() })
        }

        fn ids(&self) -> &Ids {
            &self.ids
        }
    }

    fn create(name: &str) -> AnyRequest {
        let topic = CreatableTopic { name: name.to_owned(), ..Default::default() };
        CreateTopicsRequest { topics: vec![topic], ..Default::default() }.into()
    }

    fn metadata(name: &str) -> AnyRequest {
        let topic = MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() };
        MetadataRequest { topics: Some(vec![topic]), ..Default::default() }.into()
    }

    /// What a run over one sequence finds and prints, held against the real list of what is known.
    fn run(wrong: Option<ErrorCode>) -> (Findings, String) {
        let requests = [
            ApiVersionsRequest::default().into(),
            metadata("a"),
            create("a"),
            ListGroupsRequest::default().into(),
            create("b"),
            ApiVersionsRequest::default().into(),
            metadata("a"),
            metadata("b"),
        ];
        let mut known = Known::parse(include_str!("differences.txt")).unwrap();
        let mut brokers = Planted { wrong, ..Planted::default() };
        let mut out = Vec::new();
        let findings = Findings::default();
        let mut run = Run { brokers: &mut brokers, known: &mut known, out: &mut out, shrink: true, findings };
        let step = |number: u32| {
            let request = requests.get(number as usize)?.clone();
            Some(Step { number, version: 0, request, damage: None })
        };
        run.play_sequence("here", |_, number| step(number)).unwrap();
        (run.findings, String::from_utf8(out).unwrap())
    }

    #[test]
    fn a_planted_error_code_is_reported_with_the_steps_that_show_it() {
        let (findings, printed) = run(Some(ErrorCode::LeaderNotAvailable));
        assert_eq!((findings.unexplained, findings.explained), (1, 0));
        let mut lines = printed.lines().skip(1);
        let mut begins = |with: &str| lines.next().is_some_and(|line| line.starts_with(with));
        assert!(begins("UNEXPLAINED Metadata 0 | topics[a].error_code | NONE | LEADER_NOT_AVAILABLE"), "{printed}");
        assert!(begins("  here, the shortest that shows it:"), "{printed}");
        assert!(
            begins("     2 version 0 None CreateTopics(") && begins("     6 version 0 None Metadata("),
            "{printed}"
        );
        assert!(lines.next().is_none(), "the other steps are left out: {printed}");
    }

    #[test]
    fn brokers_that_agree_are_played_to_the_end() {
        let (findings, printed) = run(None);
        assert_eq!((findings.requests, findings.unexplained, findings.explained), (8, 0, 0));
        assert_eq!(printed, "");
    }
}
