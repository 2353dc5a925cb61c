//! Orders the inputs of a push query that persistent queries write, by the progress of those queries.
//!
//! Progress topics and the ends of the writers' sources are read with the server's credentials. They decide only when
//! a record is processed. The records themselves are fetched with the caller's.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client_machine::Position;
use highwater_sql_syntax::Result;
use highwater_streams_engine::{Sequencer, TopicEnds};

use super::Extent;
use crate::topics::{self, Subscription};
use crate::{Feed, Plan, Polled, ServerPlatform};

/// A new query creates its progress topic when it starts. A push query looks for it this often, with this pause.
const LOOKUPS_MAX: usize = 50;
const LOOKUP_PAUSE_MS: u64 = 100;

pub(super) struct Progress<'a> {
    server: &'a dyn ServerPlatform,
    feed: Box<dyn Feed + 'a>,
    /// In the order of the feed's indexes.
    partitions: Vec<Followed<'a>>,
    has_one_source: bool,
}

/// A partition of a persistent query's sink.
struct Followed<'a> {
    /// Its index in the subscription.
    input: usize,
    topic: &'a str,
    progress_topic: String,
    partition: i32,
    progress_start: i64,
    sequencer: Sequencer,
    is_paused: bool,
}

impl<'a> Progress<'a> {
    /// `None` if no source has progress.
    pub fn open(
        server: &'a dyn ServerPlatform,
        plan: &Plan,
        subscription: &Subscription<'a>,
        extent: Extent,
    ) -> Result<Option<Self>> {
        let catalog = server.catalog();
        let sources = plan.root.sources();
        let mut partitions = Vec::new();
        for source in &sources {
            if catalog.written_topics.contains(&source.topic) && !catalog.has_own_time(source) {
                partitions.extend(follow(server, &source.topic, subscription, extent)?);
            }
        }
        if partitions.is_empty() {
            return Ok(None);
        }

        let starts = partitions.iter().map(|sink| (sink.progress_topic.as_str(), sink.partition, sink.progress_start));
        let feed = server.consume(&starts.collect::<Vec<_>>())?;
        let mut progress = Self { server, feed, partitions, has_one_source: sources.len() == 1 };
        progress.update_writers();
        Ok(Some(progress))
    }

    pub fn sequencer(&mut self, input: usize) -> Option<&mut Sequencer> {
        self.partitions.iter_mut().find(|sink| sink.input == input).map(|sink| &mut sink.sequencer)
    }

    pub fn set_time_max(&mut self, time_max: i64) {
        for sink in &mut self.partitions {
            sink.sequencer.set_time_max(time_max);
        }
    }

    pub fn inputs(&self) -> impl Iterator<Item = (usize, &Sequencer)> {
        self.partitions.iter().map(|sink| (sink.input, &sink.sequencer))
    }

    /// The memory of the records that wait.
    pub fn bytes(&self) -> usize {
        self.partitions.iter().map(|sink| sink.sequencer.bytes()).sum()
    }

    /// Fetches reports if any are needed. Returns the input that they are about.
    pub fn poll(&mut self) -> Result<Option<usize>> {
        if !self.partitions.iter().any(|sink| sink.sequencer.needs_progress()) {
            return Ok(None);
        }
        for (index, sink) in self.partitions.iter_mut().enumerate() {
            if sink.is_paused != sink.sequencer.has_unread_progress() {
                sink.is_paused = !sink.is_paused;
                self.feed.pause(index, sink.is_paused);
            }
        }

        let Polled::Records(index, records, next) = self.feed.poll()? else { return Ok(None) };
        self.partitions[index].sequencer.handle_progress(records, next);
        Ok(Some(self.partitions[index].input))
    }

    /// Finds out which writers are idle, after the ends of the inputs were read.
    pub fn handle_ends(&mut self, ends: &[i64]) -> Result<()> {
        self.update_writers();

        let names: BTreeSet<_> = self.partitions.iter().flat_map(|sink| sink.sequencer.sources()).collect();
        let mut sources = BTreeMap::new();
        for name in names {
            // The source of a former writer may be gone.
            if let Ok(ends) = topics::high_watermarks(self.server, name)
                && let Ok(id) = self.server.topic_id(name)
            {
                sources.insert(name.to_owned(), TopicEnds::new(id, ends.into_iter().map(Some).collect()));
            }
        }

        for sink in &mut self.partitions {
            let progress_end = self.server.offsets(&sink.progress_topic, &[sink.partition], Position::Latest)?[0];
            sink.sequencer.handle_ends(ends[sink.input], progress_end, &sources);
        }
        Ok(())
    }

    fn update_writers(&mut self) {
        for sink in &mut self.partitions {
            sink.sequencer.set_writers(&writers(self.server, sink.topic), self.has_one_source);
        }
    }
}

/// The partitions of a topic that have progress.
fn follow<'a>(
    server: &dyn ServerPlatform,
    topic: &str,
    subscription: &Subscription<'a>,
    extent: Extent,
) -> Result<Vec<Followed<'a>>> {
    let progress_topic = server.progress_topic(topic);
    if !await_topic(server, &progress_topic, !writers(server, topic).is_empty())? {
        return Ok(Vec::new());
    }
    let from = if extent == Extent::FromNow { Position::Latest } else { Position::Earliest };
    let starts = topics::offsets(server, &progress_topic, from)?;
    let topic_id = server.topic_id(topic)?;

    let mut followed = Vec::new();
    let cursors = subscription.partitions.iter().enumerate().filter(|(_, cursor)| cursor.topic == topic);
    for ((input, cursor), progress_start) in cursors.zip(starts) {
        let mut sequencer = Sequencer::new(topic_id, cursor.next, progress_start);
        if extent == Extent::FromNow {
            sequencer.skip_reports_before(server.offsets(topic, &[cursor.partition], Position::Latest)?[0]);
        }
        followed.push(Followed {
            input,
            topic: cursor.topic,
            progress_topic: progress_topic.clone(),
            partition: cursor.partition,
            progress_start,
            sequencer,
            is_paused: false,
        });
    }
    Ok(followed)
}

/// Returns whether a topic exists, after a short wait if it is expected.
fn await_topic(server: &dyn ServerPlatform, topic: &str, is_expected: bool) -> Result<bool> {
    for _ in 0..LOOKUPS_MAX {
        let exists = server.topics(Some(topic))?.contains_key(topic);
        if exists || !is_expected {
            return Ok(exists);
        }
        server.sleep(LOOKUP_PAUSE_MS);
    }
    Ok(false)
}

/// The applications that write a topic.
fn writers(server: &dyn ServerPlatform, topic: &str) -> Vec<String> {
    server.catalog().writers_of(topic, &BTreeSet::new()).iter().map(|query| server.application(query)).collect()
}
