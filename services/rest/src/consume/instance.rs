//! The task of one consumer instance. It serves requests one at a time, and stays in its group between them.
//!
//! With automatic commits, records are acknowledged by the first request for records, or the deletion, that arrives
//! after they were handed out. A rebalance, a new subscription and expiry commit only what is acknowledged. The
//! records of a response that was lost are handed out again, and no commit of the positions includes them.
//!
//! Requests queue in the *inbox*. The *feed* is the Kafka consumer with its buffered records; other work is awaited
//! through `Feed::during`, so that heartbeats and fetches continue. A *page* is the response to a request for records.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use highwater_base::ids::Offset;
use highwater_base::time::Instant;
use highwater_client_machine::TopicPartition;
use highwater_coordinator::pattern::Pattern;
use highwater_http::Response;
use serde_json::{Value, json};

use super::backlog::Backlog;
use super::cluster::{Boundary, Cluster, Commits, Partitions};
use super::feed::{Feed, Phase, payload_bytes};
use super::handover::Handover;
use super::history::History;
use super::instances::{Inbox, Job, Responder};
use super::page::{Page, Row};
use super::settings::Settings;
use crate::call::Outcome;
use crate::failure::Failure;
use crate::memory::SHORTAGE_INTERVAL;
use crate::records::{Decoder, Part};

/// The time without a request after which an instance is deleted.
const IDLE_MAX: Duration = Duration::from_secs(300);
/// The longest that a request waits for records.
const TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// How long a seek or a commit waits for a rebalance to end.
const REBALANCE_WAIT: Duration = Duration::from_secs(10);
/// The least time between automatic commits.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// How often a pattern is matched again, if the metadata has changed.
const PATTERN_INTERVAL: Duration = Duration::from_secs(2);
/// The most topics or partitions in a request or in a subscription.
pub(super) const ITEMS_MAX: usize = 1000;

/// What a request asks of an instance.
pub(super) enum Action {
    Delete,
    Subscribe(BTreeSet<String>),
    SubscribeByPattern(Box<Pattern>),
    ShowSubscription,
    Unsubscribe,
    Assign(Partitions),
    ShowAssignment,
    Records {
        timeout: Option<Duration>,
        bytes_max: usize,
    },
    /// Without offsets, it commits the positions.
    Commit(Commits),
    ShowCommitted(Partitions),
    Seek(BTreeMap<TopicPartition, Offset>),
    SeekTo(Boundary, Partitions),
}

/// One consumer instance, which serves its requests one at a time.
pub(super) struct Instance {
    cluster: Cluster,
    group: String,
    settings: Settings,
    inbox: Inbox,
    feed: Feed,
    handover: Handover,
    decoder: Decoder,
    /// The subscription, or the topics that match its pattern.
    topics: BTreeSet<String>,
    matcher: Option<Matcher>,
    /// What the subscription skips; `None` if `auto.offset.reset` is set.
    history: Option<History>,
    /// The partition that records were last taken from, so that all have their turn.
    last_served: Option<TopicPartition>,
    /// The earliest time of the next automatic commit.
    commit_at: Instant,
    /// The earliest time at which the buffer is released if memory is short.
    evict_at: Instant,
}

/// A subscription by pattern.
struct Matcher {
    pattern: Box<Pattern>,
    /// The offset of the metadata that it was last matched against.
    image_offset: Offset,
    refresh_at: Instant,
}

impl Instance {
    pub(super) fn new(cluster: Cluster, group: String, settings: Settings, inbox: Inbox) -> Self {
        Self {
            feed: Feed::new(&cluster, &settings),
            handover: Handover::new(settings.ignores_resets),
            decoder: Decoder::new(&cluster.caller),
            cluster,
            group,
            settings,
            inbox,
            topics: BTreeSet::new(),
            matcher: None,
            history: None,
            last_served: None,
            commit_at: Instant::default(),
            evict_at: Instant::default(),
        }
    }

    /// Serves requests until the instance is deleted or expires.
    pub(super) async fn run(mut self) {
        loop {
            self.wait(self.now() + IDLE_MAX, |this| this.inbox.has_jobs()).await;
            let Some(Job { action, media_type, is_early, responder }) = self.inbox.pop() else {
                return self.stop().await;
            };

            let is_last = matches!(action, Action::Delete);

            let uses_positions = matches!(action, Action::Delete | Action::Records { .. } | Action::Commit(_));
            if uses_positions && self.feed.during(self.handover.take_loss(&*self.cluster.proxy.host)).await {
                self.feed.take_back_page();
            }

            // An early request arrived before the latest records were handed out, so it cannot acknowledge them.
            if !is_early && matches!(action, Action::Delete | Action::Records { .. }) {
                self.feed.acknowledge();
            }

            let outcome = self.serve(action, media_type, &responder).await;
            responder.respond(outcome);
            if is_last {
                return;
            }
        }
    }

    async fn serve(&mut self, action: Action, media_type: &'static str, responder: &Responder) -> Outcome {
        let ok = |body: Value| Ok(Response::json(200, media_type, &body));
        match action {
            Action::Records { timeout, bytes_max } => {
                let page = self.records(timeout, bytes_max, responder).await?;
                let receipt = (!page.is_empty()).then(|| self.handover.begin());
                return Ok(Response { receipt, ..Response::new(200, media_type, page.into_body()) });
            }
            Action::ShowSubscription => return ok(json!({ "topics": self.topics })),
            Action::ShowAssignment => return ok(partitions_json(&self.feed.partitions())),
            Action::Commit(commits) => return ok(commits_json(&self.commit(commits).await?)),
            Action::ShowCommitted(partitions) => {
                return ok(commits_json(&self.feed.during(self.cluster.committed(&self.group, &partitions)).await?));
            }
            Action::Subscribe(topics) => self.subscribe(topics).await?,
            Action::SubscribeByPattern(pattern) => self.subscribe_by_pattern(pattern).await?,
            Action::Delete | Action::Unsubscribe => self.unsubscribe().await,
            Action::Assign(partitions) => self.assign(partitions).await?,
            Action::Seek(offsets) => self.seek(offsets).await?,
            Action::SeekTo(boundary, partitions) => {
                let offsets = self.list_offsets(&partitions, boundary).await?;
                self.seek(offsets).await?;
            }
        }
        Ok(Response::empty(204))
    }

    async fn subscribe(&mut self, topics: BTreeSet<String>) -> Result<(), Failure> {
        self.check_may_subscribe().await?;
        if let Some((_, failure)) = self.feed.during(self.cluster.unusable(&topics)).await?.pop_first() {
            return Err(failure);
        }
        self.find_history(&topics).await?;
        self.matcher = None;
        self.change_topics(topics).await;
        Ok(())
    }

    async fn subscribe_by_pattern(&mut self, pattern: Box<Pattern>) -> Result<(), Failure> {
        self.check_may_subscribe().await?;
        let (topics, image_offset) = self.feed.during(matching_topics(&self.cluster, &pattern)).await?;
        self.find_history(&topics).await?;
        self.matcher = Some(Matcher { pattern, image_offset, refresh_at: self.now() + PATTERN_INTERVAL });
        self.change_topics(topics).await;
        Ok(())
    }

    async fn find_history(&mut self, topics: &BTreeSet<String>) -> Result<(), Failure> {
        if !self.settings.is_reset_set {
            self.history = Some(self.feed.during(History::find(&self.cluster, &self.group, topics)).await?);
        }
        Ok(())
    }

    async fn check_may_subscribe(&mut self) -> Result<(), Failure> {
        if !self.is_subscribed() && !self.feed.partitions().is_empty() {
            return Err(exclusive());
        }
        self.feed.during(self.cluster.check_group(&self.group)).await
    }

    async fn unsubscribe(&mut self) {
        self.matcher = None;
        self.topics.clear();
        self.stop().await;
    }

    async fn change_topics(&mut self, topics: BTreeSet<String>) {
        if topics != self.topics {
            self.topics = topics;
            self.rejoin().await;
        }
    }

    async fn rejoin(&mut self) {
        self.stop().await;
        if !self.topics.is_empty() {
            self.feed.join(self.group.clone(), self.topics.iter().cloned().collect(), self.history.clone());
        }
    }

    /// Commits what is acknowledged, gives up all partitions and leaves the group.
    async fn stop(&mut self) {
        self.auto_commit().await;
        let former = std::mem::replace(&mut self.feed, Feed::new(&self.cluster, &self.settings));
        former.leave().await;
    }

    /// Replaces the assignment. Partitions that stay keep their positions.
    async fn assign(&mut self, partitions: Partitions) -> Result<(), Failure> {
        if self.is_subscribed() {
            return Err(exclusive());
        }

        let current = self.feed.partitions();
        let starts = self.start_offsets(&(&partitions - &current)).await?;
        self.auto_commit().await;

        for partition in current.difference(&partitions) {
            self.feed.unassign(partition);
        }
        for (partition, offset) in starts {
            self.feed.assign(partition, offset);
        }
        Ok(())
    }

    /// The group's committed offsets, and for the other partitions those of the reset policy.
    async fn start_offsets(&mut self, partitions: &Partitions) -> Result<BTreeMap<TopicPartition, Offset>, Failure> {
        if partitions.is_empty() {
            return Ok(BTreeMap::new());
        }
        let committed = self.feed.during(self.cluster.committed(&self.group, partitions)).await?;
        let others = partitions.iter().filter(|partition| !committed.contains_key(partition)).cloned().collect();
        let mut offsets = self.list_offsets(&others, self.settings.reset).await?;
        offsets.extend(committed.into_iter().map(|(partition, (offset, _))| (partition, offset)));
        Ok(offsets)
    }

    async fn list_offsets(
        &mut self,
        partitions: &Partitions,
        boundary: Boundary,
    ) -> Result<BTreeMap<TopicPartition, Offset>, Failure> {
        self.feed.during(self.cluster.list_offsets(partitions, boundary.timestamp(), self.settings.isolation)).await
    }

    async fn seek(&mut self, offsets: BTreeMap<TopicPartition, Offset>) -> Result<(), Failure> {
        self.wait_for_rebalance().await;
        if let Some(partition) = offsets.keys().find(|partition| !self.feed.owns(partition)) {
            return Err(Failure::new(40903, format_args!("Illegal state: partition {partition} is not assigned.")));
        }
        for (partition, offset) in offsets {
            self.feed.seek(&partition, offset);
        }
        Ok(())
    }

    async fn commit(&mut self, commits: Commits) -> Result<Commits, Failure> {
        self.wait_for_rebalance().await;
        let commits = if commits.is_empty() { self.feed.positions() } else { commits };
        self.send_commit(&commits).await?;
        self.feed.settle(&commits);
        Ok(commits)
    }

    /// Commits what is acknowledged. A failure only causes duplicates, so only a denial is reported.
    async fn auto_commit(&mut self) {
        if !self.is_commit_due() {
            return;
        }

        // A deleted topic would fail the whole commit, and one that is created again must not get its offsets.
        let due = self.feed.due_commits();
        let mut commits = due.clone();
        let image = self.cluster.proxy.host.image();
        commits.retain(|partition, _| {
            image
                .topic(&partition.topic)
                .is_some_and(|topic| self.feed.topic_id(partition).is_none_or(|id| id == topic.id))
        });

        let outcome = self.send_commit(&commits).await;
        self.commit_at = self.now() + COMMIT_INTERVAL;
        match outcome {
            Err(failure) if matches!(failure.status, 429 | 503) => return,
            Err(failure) if failure.status == 403 => self.feed.fail(failure),
            Ok(()) | Err(_) => {}
        }
        self.feed.settle(&due);
    }

    async fn send_commit(&mut self, commits: &Commits) -> Result<(), Failure> {
        if commits.is_empty() {
            return Ok(());
        }
        let member = self.feed.member();
        self.feed.during(self.cluster.commit(&self.group, member, commits)).await
    }

    async fn records(
        &mut self,
        timeout: Option<Duration>,
        bytes_max: usize,
        responder: &Responder,
    ) -> Result<Page, Failure> {
        let deadline = self.now() + timeout.unwrap_or(self.settings.timeout).min(TIMEOUT_MAX);
        self.handover.report_resets()?;
        self.feed.report_failure()?;
        self.recover().await?;
        self.feed.resume();

        let bytes_min = self.settings.bytes_min.min(bytes_max);
        let is_ready = |this: &Self| {
            // A wait for more would end in the eviction of what is there.
            this.feed.has_buffered(if this.cluster.proxy.memory.is_short() { 1 } else { bytes_min })
        };
        let was_ready = is_ready(self);
        let is_done = |this: &Self| {
            is_ready(this) || this.feed.has_failure() || this.inbox.has_jobs() || responder.is_abandoned()
        };
        self.wait(deadline, is_done).await;
        // Another request suggests that the caller has given up on this one, and would never see its records.
        if responder.is_abandoned() || !was_ready && self.inbox.has_jobs() {
            return Ok(Page::default());
        }

        let page = self.take_records(bytes_max, responder).await?;
        self.evict_at = self.now() + SHORTAGE_INTERVAL;
        if page.is_empty() {
            self.feed.report_failure()?;
        } else {
            self.inbox.note_delivery();
        }
        Ok(page)
    }

    /// Tries again what has failed and been reported.
    async fn recover(&mut self) -> Result<(), Failure> {
        if self.feed.phase() == Phase::Stale {
            self.rejoin().await;
        }

        let mut unknown = Partitions::new();
        for (partition, position) in self.feed.stopped() {
            match position {
                Some(offset) => self.feed.seek(&partition, offset),
                None => _ = unknown.insert(partition),
            }
        }

        let starts = self.start_offsets(&unknown).await?;
        for (partition, offset) in starts {
            self.feed.seek(&partition, offset);
        }
        Ok(())
    }

    /// Takes buffered records with at most `bytes_max` of keys and values, but at least one. It stops in front of a
    /// record that cannot be decoded, and fails if that is the first.
    async fn take_records(&mut self, bytes_max: usize, responder: &Responder) -> Result<Page, Failure> {
        let mut page = Page::default();
        self.feed.begin_page();
        'partitions: while let Some(partition) = self.feed.next_with_records(self.last_served.as_ref()) {
            if page.is_empty() {
                self.last_served = Some(partition.clone());
            }
            self.feed.switch_to(&partition);
            while let Some(cursor) = self.feed.cursor(&partition) {
                match self.take_record(&partition, cursor, &mut page, bytes_max, responder).await {
                    Ok(true) => {}
                    Err(failure) if page.is_empty() => return Err(failure),
                    Ok(false) | Err(_) => break 'partitions,
                }
            }
            self.last_served = Some(partition);
        }

        // The next request would confirm records that nobody has received.
        if responder.is_abandoned() && !page.is_empty() {
            self.feed.take_back_page();
            return Ok(Page::default());
        }
        Ok(page)
    }

    /// Moves the record at a cursor into the page. Returns whether another may follow.
    async fn take_record(
        &mut self,
        partition: &TopicPartition,
        mut cursor: Backlog,
        page: &mut Page,
        bytes_max: usize,
        responder: &Responder,
    ) -> Result<bool, Failure> {
        let proxy = &self.cluster.proxy;
        let start = cursor.position();
        let has_rows = !page.is_empty();
        // A page with rows holds memory, so it must not wait for more: requests could end up waiting for each other.
        let is_unwanted = || responder.is_abandoned() || has_rows && proxy.memory.is_short();

        let Some(next) = self.feed.during(unless(is_unwanted, cursor.next(proxy))).await else { return Ok(false) };
        let Some(record) = next? else { return Ok(self.feed.advance(start, cursor)) };
        let payload_bytes = payload_bytes(&record);
        if !page.takes(payload_bytes, bytes_max) {
            return Ok(false);
        }

        self.decoder.set_topic(&partition.topic);
        let prepare = async {
            let row = Row {
                topic: &partition.topic,
                key: self.decoder.decode(proxy, self.settings.key_format, &record, Part::Key).await?,
                value: self.decoder.decode(proxy, self.settings.format, &record, Part::Value).await?,
                partition: partition.index.0,
                offset: record.offset,
                payload_bytes,
            };
            page.reserve(&proxy.memory.responses, &row).await.map(|()| row)
        };
        let prepared = self.feed.during(unless(is_unwanted, prepare)).await;
        let _converted = self.decoder.finish_record()?;
        let Some(row) = prepared else { return Ok(false) };
        let row = row.map_err(|failure| failure.at_record(partition, record.offset))?;

        let is_owned = self.feed.advance(start, cursor);
        if is_owned {
            page.push(&row);
        }
        Ok(is_owned)
    }

    async fn wait_for_rebalance(&mut self) {
        let is_over = |this: &Self| !matches!(this.feed.phase(), Phase::Joining | Phase::Revoked);
        self.wait(self.now() + REBALANCE_WAIT, is_over).await;
    }

    /// Fetches, commits and rebalances until a condition holds or the deadline passes.
    async fn wait(&mut self, deadline: Instant, is_done: impl Fn(&Self) -> bool) {
        loop {
            self.maintain().await;
            if is_done(self) || self.now() >= deadline {
                return;
            }
            self.maybe_evict();

            let evict_at = self.feed.has_buffered(1).then_some(self.evict_at);
            let commit_at = self.is_commit_due().then_some(self.commit_at);
            let refresh_at = self.matcher.as_ref().map(|matcher| matcher.refresh_at);
            let wake_at = commit_at.into_iter().chain(refresh_at).chain(evict_at).fold(deadline, Instant::min);
            let mut timer = self.cluster.proxy.host.sleep_until(wake_at);
            poll_fn(|context| {
                self.inbox.watch(context);
                if self.feed.drive(context) || is_done(self) { Poll::Ready(()) } else { timer.as_mut().poll(context) }
            })
            .await;
        }
    }

    fn maybe_evict(&mut self) {
        if !self.feed.has_buffered(1) || self.now() < self.evict_at {
            return;
        }
        self.evict_at = self.now() + SHORTAGE_INTERVAL;
        if self.cluster.proxy.memory.is_short() {
            self.feed.evict();
        }
    }

    /// Does the background work that is due.
    async fn maintain(&mut self) {
        self.maybe_match_pattern().await;
        if self.commit_at <= self.now() {
            self.auto_commit().await;
        }
        // Last, because partitions can be revoked during the steps above.
        if self.feed.phase() == Phase::Revoked {
            self.auto_commit().await;
            self.feed.release();
        }
    }

    async fn maybe_match_pattern(&mut self) {
        let now = self.now();
        let Some(matcher) = self.matcher.as_mut().filter(|matcher| matcher.refresh_at <= now) else { return };
        matcher.refresh_at = now + PATTERN_INTERVAL;
        if matcher.image_offset == self.cluster.proxy.host.image().offset() {
            return;
        }

        match self.feed.during(matching_topics(&self.cluster, &matcher.pattern)).await {
            Ok((topics, image_offset)) => {
                matcher.image_offset = image_offset;
                self.change_topics(topics).await;
            }
            Err(failure) => self.feed.fail(failure),
        }
    }

    fn is_subscribed(&self) -> bool {
        self.matcher.is_some() || !self.topics.is_empty()
    }

    fn is_commit_due(&self) -> bool {
        self.settings.is_auto_commit && self.feed.is_commit_due()
    }

    fn now(&self) -> Instant {
        self.cluster.proxy.host.now().mono
    }
}

/// Runs `work`, but drops it if it has to wait while it is unwanted.
async fn unless<T>(is_unwanted: impl Fn() -> bool, work: impl Future<Output = T>) -> Option<T> {
    let mut work = pin!(work);
    poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Pending if is_unwanted() => Poll::Ready(None),
        progress => progress.map(Some),
    })
    .await
}

/// The topics that match a pattern and that the caller may see, with the offset of the metadata that has them.
async fn matching_topics(cluster: &Cluster, pattern: &Pattern) -> Result<(BTreeSet<String>, Offset), Failure> {
    let image = cluster.proxy.host.image();
    let matches = pattern.select(image.topics().filter(|topic| !topic.is_internal()), |topic| &topic.name);
    let matches = matches.map_err(|_| Failure::new(422, "The topic_pattern takes too much work to match."))?;
    let mut topics: BTreeSet<String> = matches.into_iter().map(|topic| topic.name.to_string()).collect();

    // The image is not filtered by the caller's ACLs.
    let hidden = cluster.unusable(&topics).await?;
    topics.retain(|topic| !hidden.contains_key(topic));
    if topics.len() > ITEMS_MAX {
        return Err(Failure::new(422, format_args!("The topic_pattern matches more than {ITEMS_MAX} topics.")));
    }
    Ok((topics, image.offset()))
}

pub(super) fn exclusive() -> Failure {
    Failure::new(40903, "Illegal state: a list of topics, a pattern and an assignment are mutually exclusive.")
}

fn partitions_json(partitions: &Partitions) -> Value {
    let rows = partitions.iter().map(|partition| json!({ "topic": partition.topic, "partition": partition.index.0 }));
    json!({ "partitions": rows.collect::<Value>() })
}

fn commits_json(commits: &Commits) -> Value {
    let rows = commits.iter().map(|(partition, (offset, metadata))| {
        let metadata = metadata.as_deref().unwrap_or_default();
        json!({ "topic": partition.topic, "partition": partition.index.0, "offset": offset.0, "metadata": metadata })
    });
    json!({ "offsets": rows.collect::<Value>() })
}
