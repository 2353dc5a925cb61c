//! Two answers, field by field.
//!
//! What must differ is compared by what it stands for: ids through [`Ids`], times by whether they are the present,
//! addresses and directories by their owner, messages for people by whether they are there. Elements of an array are
//! matched by what they are about, whatever their order. Where two error codes differ, what else stands in that row
//! follows from it and is not compared. What differs because Kafka fails a Produce request as a whole is marked.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::records::{Batches, TimestampType, records, verify_crc};
use highwater_wire::share_fetch::PartitionData;
use highwater_wire::testing::Tree;
use highwater_wire::{AnyResponse, ErrorCode, FetchResponse, Records, ShareFetchResponse, Uuid};

use crate::ids::{Ids, Who};
use crate::side::Answer;
use crate::step::Step;

/// One place where the brokers do not agree.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    /// Where, as a path of fields; elements of arrays are named by what they are about.
    pub path: String,
    /// What Kafka says.
    pub kafka: String,
    /// What Highwater says.
    pub highwater: String,
}

/// Compares two answers to one step.
pub fn compare(
    step: &Step,
    kafka: &Answer,
    highwater: &Answer,
    ids: &mut Ids,
    own_words: [&[(String, &'static str)]; 2],
) -> Vec<Difference> {
    let mut comparison = Comparison { ids, own_words, found: Vec::new() };
    match (kafka, highwater) {
        (Answer::Response(kafka), Answer::Response(highwater)) => {
            comparison.values("", "", &tree_of(kafka), &tree_of(highwater));
            if fails_as_a_whole(step, kafka) {
                let codes = comparison.found.iter_mut().filter(|found| found.path.ends_with("error_code"));
                codes.for_each(|found| found.path = format!("{BESIDE_A_BAD_BATCH}.{}", found.path));
            }
        }
        _ if kafka == highwater => {}
        _ => comparison.differ("(connection)", kind_of(kafka), kind_of(highwater)),
    }
    comparison.found
}

/// A response as it is compared: without what consumers ignore.
fn tree_of(response: &AnyResponse) -> Tree {
    match response {
        AnyResponse::Fetch(fetch) => AnyResponse::Fetch(without_later_aborts(fetch.clone())).to_tree(),
        AnyResponse::ShareFetch(fetch) => with_acquired_records_only(response.to_tree(), fetch),
        _ => response.to_tree(),
    }
}

/// Kafka may list aborted transactions that start after the returned records.
fn without_later_aborts(mut fetch: FetchResponse) -> FetchResponse {
    for partition in fetch.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        let Records::Inline(bytes) = &partition.records else { continue };
        let last_offset = Batches(bytes.clone()).map_while(Result::ok).map(|(header, _)| header.last_offset()).last();
        if let Some(aborted) = &mut partition.aborted_transactions {
            aborted.retain(|transaction| last_offset.is_some_and(|last| transaction.first_offset <= last));
        }
    }
    fetch
}

fn with_acquired_records_only(mut tree: Tree, fetch: &ShareFetchResponse) -> Tree {
    let Tree::Part(fields) = &mut tree else { unreachable!("a response has fields") };
    let Some((_, Tree::List(topics))) = fields.iter_mut().find(|(name, _)| *name == "responses") else {
        unreachable!("a ShareFetch response has topics")
    };

    let rows = topics.iter_mut().filter_map(partitions_mut).flatten();
    for (row, data) in rows.zip(fetch.responses.iter().flat_map(|topic| &topic.partitions)) {
        let Tree::Part(fields) = row else { unreachable!("a partition has fields") };
        fields.retain(|(name, _)| !matches!(*name, "records" | "acquired_records"));
        fields.push(("delivered", delivered(data).unwrap_or_else(|error| Tree::Text(error.to_string()))));
    }
    tree
}

/// The records that a share consumer hands to its application, with their delivery counts.
fn delivered(partition: &PartitionData) -> Result<Tree, crate::Failure> {
    let Records::Inline(bytes) = &partition.records else { return Ok(Tree::Null) };
    let mut rows = Vec::new();
    for batch in Batches(bytes.clone()) {
        let (header, batch) = batch?;
        verify_crc(&batch)?;
        if header.is_control() {
            continue;
        }

        for found in records(&batch, RECORDS_BYTES_MAX)? {
            let found = found?;
            let mut ranges = partition.acquired_records.iter();
            if let Some(range) = ranges.find(|range| (range.first_offset..=range.last_offset).contains(&found.offset)) {
                rows.push(Tree::Part(vec![
                    ("offset", Tree::Integer(found.offset)),
                    ("delivery_count", Tree::Integer(range.delivery_count.into())),
                    ("record", record(found)),
                ]));
            }
        }
    }
    Ok(Tree::List(rows))
}

fn kind_of(answer: &Answer) -> String {
    match answer {
        Answer::Response(_) => "answered".to_owned(),
        Answer::Silence => "silent".to_owned(),
        Answer::Nothing => "no answer".to_owned(),
        Answer::Closed => "closed".to_owned(),
        Answer::Garbage(reason) => format!("garbage: {reason}"),
    }
}

/// Where a path begins that is about a partition whose neighbour's batch was bad.
const BESIDE_A_BAD_BATCH: &str = "(beside a bad batch)";

/// Whether Kafka has failed all partitions of a Produce request for the sake of one batch that its parser throws at.
fn fails_as_a_whole(step: &Step, kafka: &AnyResponse) -> bool {
    let AnyResponse::Produce(kafka) = kafka else { return false };
    let rows = kafka.responses.iter().flat_map(|topic| &topic.partition_responses);
    let codes: Vec<i16> = rows.map(|row| row.error_code).collect();
    let thrown = [ErrorCode::CorruptMessage.code(), ErrorCode::UnknownServerError.code()];
    step.has_unreadable_batch()
        && codes.len() > 1
        && codes.iter().all(|code| *code == codes[0] && thrown.contains(code))
}

struct Comparison<'a> {
    ids: &'a mut Ids,
    own_words: [&'a [(String, &'static str)]; 2],
    found: Vec<Difference>,
}

/// How long ago the present may be.
const PRESENT_MS: u128 = 600_000;
/// The most bytes that records are decompressed into.
const RECORDS_BYTES_MAX: u64 = 1 << 24;

impl Comparison<'_> {
    fn differ(&mut self, path: &str, kafka: impl Into<String>, highwater: impl Into<String>) {
        let (kafka, highwater) = (kafka.into(), highwater.into());
        self.found.push(Difference { path: path.to_owned(), kafka, highwater });
    }

    fn values(&mut self, path: &str, field: &str, kafka: &Tree, highwater: &Tree) {
        match (kafka, highwater) {
            (Tree::Part(left), Tree::Part(right)) => self.parts(path, left, right),
            (Tree::List(left), Tree::List(right)) if is_of_parts(left) && is_of_parts(right) => {
                self.lists(path, left, right);
            }
            (Tree::Records(left), Tree::Records(right)) => {
                let (left, right) = (batches(left), batches(right));
                self.values(path, field, &left, &right);
            }
            _ => self.leaves(path, field, kafka, highwater),
        }
    }

    fn parts(&mut self, path: &str, kafka: &[(&'static str, Tree)], highwater: &[(&'static str, Tree)]) {
        let code = |fields: &[(&'static str, Tree)]| fields.iter().find(|(name, _)| *name == "error_code").cloned();
        if let (Some((name, left)), Some((_, right))) = (code(kafka), code(highwater))
            && left != right
        {
            return self.leaves(&join(path, name), name, &left, &right);
        }
        for ((name, left), (_, right)) in kafka.iter().zip(highwater) {
            self.values(&join(path, name), name, left, right);
        }
    }

    fn lists(&mut self, path: &str, kafka: &[Tree], highwater: &[Tree]) {
        let (kafka, highwater) = (self.merged(Who::Kafka, kafka), self.merged(Who::Highwater, highwater));
        let mut rows = BTreeMap::<String, [Vec<&Tree>; 2]>::new();
        for (who, elements) in [(Who::Kafka, &kafka), (Who::Highwater, &highwater)] {
            for (index, element) in elements.iter().enumerate() {
                let key = self.key(who, element).unwrap_or_else(|| format!("{index:03}"));
                rows.entry(key).or_default()[who as usize].push(element);
            }
        }
        for (key, [left, right]) in rows {
            for (pair, place) in pairs(left, right).into_iter().zip(1..) {
                let path = if place == 1 { format!("{path}[{key}]") } else { format!("{path}[{key}#{place}]") };
                match pair {
                    (Some(left), Some(right)) => self.values(&path, "", left, right),
                    (Some(_), None) => self.differ(&path, "present", "absent"),
                    (None, _) => self.differ(&path, "absent", "present"),
                }
            }
        }
    }

    /// Puts the partitions of each topic together: a topic may come twice in an answer, and a client does not care.
    fn merged(&self, who: Who, elements: &[Tree]) -> Vec<Tree> {
        let mut merged: Vec<Tree> = Vec::new();
        let mut places = BTreeMap::new();
        for element in elements {
            let key = self.key(who, element);
            let place = key.as_ref().and_then(|key| places.get(key)).copied();
            match (place.and_then(|place: usize| merged.get_mut(place)).and_then(partitions_mut), partitions(element)) {
                (Some(all), Some(more)) => all.extend(more.iter().cloned()),
                _ => {
                    places.extend(key.map(|key| (key, merged.len())));
                    merged.push(element.clone());
                }
            }
        }
        merged
    }

    fn key(&self, who: Who, element: &Tree) -> Option<String> {
        let text = |field: &str| match element.field(field) {
            // Where a topic is named by its id, its name is empty.
            Some(Tree::Text(text)) if text.is_empty() => match element.field("topic_id") {
                Some(Tree::Id(id)) if *id != Uuid::ZERO => None,
                _ => Some("\"\"".to_owned()),
            },
            Some(Tree::Text(text)) => Some(self.own_word(who, text)),
            Some(Tree::Integer(number)) => Some(number.to_string()),
            _ => None,
        };
        if let (Some(kind), Some(Tree::Text(name))) = (text("resource_type"), element.field("resource_name")) {
            return Some(format!(
                "{kind}:{name}{}",
                text("pattern_type").map_or_else(String::new, |it| format!(":{it}"))
            ));
        }
        if let Some(rule) =
            ["principal", "host", "operation", "permission_type"].map(text).into_iter().collect::<Option<Vec<_>>>()
        {
            return Some(rule.join(":"));
        }
        if let Some(Tree::List(parts)) = element.field("entity") {
            return Some(parts.iter().filter_map(|part| self.key(who, part)).collect());
        }
        if element.field("member_id").is_some() {
            let Some(Tree::Text(id)) = element.field("member_id") else { return None };
            return Some(self.ids.members.name(who, id).unwrap_or(id).clone());
        }
        if let (Some(Tree::Integer(id)), Some(_)) = (element.field("producer_id"), element.field("last_sequence")) {
            return Some(self.ids.producers.name(who, id).unwrap_or(id).to_string());
        }
        let keys = ["name", "topic", "topic_name", "group_id", "key", "partition_index", "partition", "index"];
        let more = [
            "node_id",
            "broker_id",
            "api_key",
            "log_dir",
            "base_offset",
            "offset",
            "batch_index",
            "user",
            "mechanism",
            "entity_type",
        ];
        let named = keys.into_iter().chain(more).find_map(text);
        named.or_else(|| match element.field("topic_id") {
            Some(Tree::Id(id)) => Some(self.ids.topics.name(who, id).unwrap_or(id).to_string()),
            _ => None,
        })
    }

    fn leaves(&mut self, path: &str, field: &str, kafka: &Tree, highwater: &Tree) {
        let same = match (field, kafka, highwater) {
            ("topic_id", Tree::Id(left), Tree::Id(right)) => self.ids.same_topic(*left, *right),
            ("producer_id", Tree::Integer(left), Tree::Integer(right)) => self.ids.same_producer(*left, *right),
            ("session_id", Tree::Integer(left), Tree::Integer(right)) => {
                match (i32::try_from(*left), i32::try_from(*right)) {
                    (Ok(left), Ok(right)) => self.ids.same_session(left, right),
                    _ => false,
                }
            }
            ("subscribed_topic_names", Tree::List(left), Tree::List(right)) => {
                let sorted = |names: &[Tree]| names.iter().map(plain).collect::<BTreeSet<_>>();
                sorted(left) == sorted(right)
            }
            ("partitions", Tree::List(left), Tree::List(right)) if path.starts_with("transaction_states[") => {
                left.len() == right.len() && left.iter().all(|index| right.contains(index))
            }
            // Which partitions of a topic a member gets is its assignor's affair. How many they are is not.
            ("partitions", Tree::List(left), Tree::List(right)) if path.contains("topic_partitions[") => {
                left.len() == right.len()
            }
            ("member_id" | "leader", Tree::Text(left), Tree::Text(right)) => self.ids.same_member(left, right),
            _ => false,
        };
        if same {
            return;
        }
        let left = self.shown(Who::Kafka, field, kafka);
        let right = self.shown(Who::Highwater, field, highwater);
        let is_id = matches!(field, "topic_id" | "producer_id" | "session_id" | "member_id");
        if left != right || (is_id && kafka != highwater) {
            self.differ(path, left, right);
        }
    }

    /// A value as it is compared and shown.
    fn shown(&self, who: Who, field: &str, value: &Tree) -> String {
        match (field, value) {
            (
                "partition_error_code" | "error_code" | "topic_config_error_code" | "acknowledge_error_code",
                Tree::Integer(code),
            ) => error_name(*code),
            (
                "error_message" | "acknowledge_error_message" | "batch_index_error_message" | "documentation",
                Tree::Text(text),
            ) => {
                if text.is_empty() {
                    "null".to_owned()
                } else {
                    "text".to_owned()
                }
            }
            ("cluster_id", Tree::Text(id)) => self.own_word(who, id),
            ("port", Tree::Integer(port)) if self.own_word(who, &format!("127.0.0.1:{port}")) == "ADDRESS" => {
                "PORT".to_owned()
            }
            ("finalized_features_epoch", Tree::Integer(0..)) => "an offset".to_owned(),
            // Only Highwater has these tagged fields.
            ("allocated_bytes" | "oldest_timestamp_ms" | "retrying" | "pending_dead_letters", Tree::Integer(_)) => {
                "optional".to_owned()
            }
            ("total_bytes" | "usable_bytes", Tree::Integer(1..)) => "bytes".to_owned(),
            (field, Tree::Integer(time)) if TIMES.contains(&field) && is_present(*time) => "now".to_owned(),
            (_, Tree::Text(text)) => format!("{:?}", self.own_word(who, text)),
            _ => plain(value),
        }
    }

    /// A text, with a word for what only this broker can say.
    fn own_word(&self, who: Who, text: &str) -> String {
        self.own_words[who as usize].iter().fold(text.to_owned(), |text, (own, word)| text.replace(own, word))
    }
}

/// The fields that may say when the answer was made.
const TIMES: [&str; 8] = [
    "last_timestamp",
    "transaction_start_time_ms",
    "timestamp",
    "log_append_time_ms",
    "base_timestamp",
    "max_timestamp",
    "last_fetch_timestamp",
    "last_caught_up_timestamp",
];

/// The fields that hold the partitions of a topic in answers about records.
const PARTITIONS: [&str; 2] = ["partitions", "partition_responses"];

fn partitions(topic: &Tree) -> Option<&[Tree]> {
    PARTITIONS.iter().find_map(|field| match topic.field(field) {
        Some(Tree::List(partitions)) => Some(&partitions[..]),
        _ => None,
    })
}

fn partitions_mut(topic: &mut Tree) -> Option<&mut Vec<Tree>> {
    let Tree::Part(fields) = topic else { return None };
    fields.iter_mut().find_map(|(name, value)| match value {
        Tree::List(partitions) if PARTITIONS.contains(name) => Some(partitions),
        _ => None,
    })
}

/// Pairs rows that are about the same: those with the same error code, then the others as they come.
fn pairs<'t>(mut left: Vec<&'t Tree>, mut right: Vec<&'t Tree>) -> Vec<(Option<&'t Tree>, Option<&'t Tree>)> {
    let mut pairs = Vec::new();
    left.retain(|row| {
        let same = right.iter().position(|other| error_code(other) == error_code(row));
        pairs.extend(same.map(|at| (Some(*row), Some(right.remove(at)))));
        same.is_none()
    });
    let rest = left.len().max(right.len());
    pairs.extend((0..rest).map(|at| (left.get(at).copied(), right.get(at).copied())));
    pairs
}

fn error_code(element: &Tree) -> Option<i64> {
    match element.field("error_code") {
        Some(Tree::Integer(code)) => Some(*code),
        _ => None,
    }
}

fn is_of_parts(list: &[Tree]) -> bool {
    list.iter().all(|element| matches!(element, Tree::Part(_)))
}

fn join(path: &str, field: &str) -> String {
    if path.is_empty() { field.to_owned() } else { format!("{path}.{field}") }
}

fn error_name(code: i64) -> String {
    let known = i16::try_from(code).ok().and_then(|code| ErrorCode::try_from(code).ok());
    known.map_or_else(|| code.to_string(), |code| code.name().to_owned())
}

fn plain(value: &Tree) -> String {
    match value {
        Tree::Null => "null".to_owned(),
        Tree::Bool(value) => value.to_string(),
        Tree::Integer(value) => value.to_string(),
        Tree::Real(value) => value.to_string(),
        Tree::Text(value) => value.clone(),
        Tree::Id(value) => value.to_string(),
        Tree::Bytes(value) | Tree::Records(value) => format!("{value:?}"),
        Tree::List(elements) => format!("[{}]", elements.iter().map(plain).collect::<Vec<_>>().join(",")),
        Tree::Part(fields) => {
            let fields = fields.iter().map(|(name, value)| format!("{name}={}", plain(value)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
    }
}

fn is_present(time_ms: i64) -> bool {
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().map_or(0, |now| now.as_millis());
    u128::try_from(time_ms).is_ok_and(|time| now.abs_diff(time) < PRESENT_MS)
}

/// The whole batches of a fetch as a list. A reader ignores a part of one at the end, so it is left out.
fn batches(bytes: &bytes::Bytes) -> Tree {
    let batches = Batches(bytes.clone()).map(|batch| match batch {
        Ok((header, batch)) => {
            let integer = |value: i64| Tree::Integer(value);
            let records = match records(&batch, RECORDS_BYTES_MAX).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
                Ok(records) => Tree::List(records.into_iter().map(record).collect()),
                Err(error) => Tree::Text(error.to_string()),
            };
            Tree::Part(vec![
                ("base_offset", integer(header.base_offset)),
                ("partition_leader_epoch", integer(header.partition_leader_epoch.into())),
                ("crc_is_right", Tree::Bool(verify_crc(&batch).is_ok())),
                ("attributes", integer(header.attributes.into())),
                ("is_log_append_time", Tree::Bool(header.timestamp_type() == TimestampType::LogAppendTime)),
                ("last_offset_delta", integer(header.last_offset_delta.into())),
                ("base_timestamp", integer(header.base_timestamp)),
                ("max_timestamp", integer(header.max_timestamp)),
                ("producer_id", integer(header.producer_id)),
                ("producer_epoch", integer(header.producer_epoch.into())),
                ("base_sequence", integer(header.base_sequence.into())),
                ("record_count", integer(header.record_count.into())),
                ("records", records),
            ])
        }
        Err(error) => Tree::Text(error.to_string()),
    });
    Tree::List(batches.collect())
}

fn record(record: highwater_wire::records::Record) -> Tree {
    let bytes = |bytes: Option<bytes::Bytes>| bytes.map_or(Tree::Null, Tree::Bytes);
    let headers = record.headers.into_iter().map(|(name, value)| Tree::List(vec![Tree::Text(name), bytes(value)]));
    Tree::Part(vec![
        ("offset", Tree::Integer(record.offset)),
        ("timestamp", Tree::Integer(record.timestamp)),
        ("record_key", bytes(record.key)),
        ("value", bytes(record.value)),
        ("headers", Tree::List(headers.collect())),
    ])
}

#[cfg(test)]
mod tests {
    use highwater_wire::metadata::{MetadataResponse, MetadataResponsePartition, MetadataResponseTopic};
    use highwater_wire::produce::{
        PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
        TopicProduceResponse,
    };
    use highwater_wire::{AnyRequest, ApiVersionsRequest};

    use super::*;

    fn topic(name: &str, id: u128, error_code: i16) -> MetadataResponseTopic {
        MetadataResponseTopic { name: Some(name.into()), topic_id: Uuid(id), error_code, ..Default::default() }
    }

    fn check(
        kafka: Vec<MetadataResponseTopic>,
        highwater: Vec<MetadataResponseTopic>,
        expected: &[(&str, &str, &str)],
    ) {
        let answer = |topics| AnyResponse::Metadata(MetadataResponse { topics, ..Default::default() });
        check_answers(answer(kafka), answer(highwater), expected);
    }

    fn check_answers(kafka: AnyResponse, highwater: AnyResponse, expected: &[(&str, &str, &str)]) {
        check_step(ApiVersionsRequest::default().into(), kafka, highwater, expected);
    }

    fn check_step(request: AnyRequest, kafka: AnyResponse, highwater: AnyResponse, expected: &[(&str, &str, &str)]) {
        let step = Step { number: 0, version: 0, request, damage: None };
        let (kafka, highwater) = (Answer::Response(kafka), Answer::Response(highwater));
        let found = compare(&step, &kafka, &highwater, &mut Ids::default(), [&[], &[]]);
        let found: Vec<_> = found.iter().map(|d| (d.path.as_str(), d.kafka.as_str(), d.highwater.as_str())).collect();
        assert_eq!(found, expected);
    }

    /// An answer about one topic: partitions with error codes.
    fn produced(rows: &[(i32, ErrorCode)]) -> AnyResponse {
        let row = |&(index, code): &(i32, ErrorCode)| PartitionProduceResponse {
            index,
            error_code: code.code(),
            ..Default::default()
        };
        let partition_responses = rows.iter().map(row).collect();
        let topic = TopicProduceResponse { name: "a".to_owned(), partition_responses, ..Default::default() };
        AnyResponse::Produce(ProduceResponse { responses: vec![topic], ..Default::default() })
    }

    #[test]
    fn rows_about_the_same_are_matched_by_their_error_codes() {
        use ErrorCode::{InvalidRecord, None};
        let missing = ("responses[a].partition_responses[0#2]", "absent", "present");
        check_answers(produced(&[(0, InvalidRecord)]), produced(&[(0, None), (0, InvalidRecord)]), &[missing]);
        check_answers(produced(&[(0, None)]), produced(&[(0, None), (0, InvalidRecord)]), &[missing]);
    }

    #[test]
    fn only_a_bad_batch_beside_it_marks_what_differs_in_a_partition() {
        use ErrorCode::{CorruptMessage, None};
        let produce = |records: &'static [u8]| {
            let data = PartitionProduceData { records: Records::Inline(records.into()), ..Default::default() };
            let topic = TopicProduceData { partition_data: vec![data], ..Default::default() };
            AnyRequest::from(ProduceRequest { topic_data: vec![topic], ..Default::default() })
        };
        let path = "responses[a].partition_responses[1].error_code";
        let beside = format!("{BESIDE_A_BAD_BATCH}.{path}");
        let failed = || produced(&[(0, CorruptMessage), (1, CorruptMessage)]);
        let ours = || produced(&[(0, CorruptMessage), (1, None)]);
        check_step(produce(&[0; 70]), failed(), ours(), &[(&beside, "CORRUPT_MESSAGE", "NONE")]);
        check_step(produce(&[]), failed(), ours(), &[(path, "CORRUPT_MESSAGE", "NONE")]);
        let (one, ours) = (produced(&[(1, CorruptMessage)]), produced(&[(1, None)]));
        check_step(produce(&[0; 70]), one, ours, &[(path, "CORRUPT_MESSAGE", "NONE")]);
    }

    #[test]
    fn elements_are_matched_by_name_whatever_their_order_and_ids() {
        check(vec![topic("a", 1, 0), topic("b", 2, 0)], vec![topic("b", 8, 0), topic("a", 9, 0)], &[]);
        check(vec![topic("a", 1, 0)], vec![], &[("topics[a]", "present", "absent")]);
        let with = |count| MetadataResponseTopic {
            partitions: vec![MetadataResponsePartition::default(); count],
            ..topic("a", 1, 0)
        };
        check(vec![with(1)], vec![with(2)], &[("topics[a].partitions[0#2]", "absent", "present")]);
        check(vec![with(2)], vec![with(1), with(1)], &[]);
    }

    #[test]
    fn one_id_for_two_topics_is_a_difference() {
        let kafka = vec![topic("a", 1, 0), topic("b", 2, 0)];
        check(
            kafka,
            vec![topic("a", 9, 0), topic("b", 9, 0)],
            &[("topics[b].topic_id", &Uuid(2).to_string(), &Uuid(9).to_string())],
        );
    }

    #[test]
    fn a_row_with_another_error_code_is_one_difference() {
        let with_partition =
            MetadataResponseTopic { partitions: vec![MetadataResponsePartition::default()], ..topic("a", 1, 0) };
        let expected = ("topics[a].error_code", "NONE", "UNKNOWN_TOPIC_OR_PARTITION");
        check(vec![with_partition], vec![topic("a", 0, 3)], &[expected]);
    }
}
