//! `client-checks BOOTSTRAP [before-broker|share]`: the typed clients against a broker. `../run` prepares the other clients.

mod consuming;
mod mixed;
mod producing;
mod sharing;

use std::ops::Range;
use std::time::Duration;

use highwater_client::{Admin, Config, Consumer, NewTopic, Producer, ProducerRecord};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The limit of one check. Sessions are longer, so no check passes by waiting for one to expire.
const PATIENCE: Duration = Duration::from_secs(120);
const SESSION_TIMEOUT_MS: u32 = 600_000;

/// One check's topic, and a configuration whose group has the same name.
struct Fixture {
    bootstrap: String,
    topic: &'static str,
    config: Config,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    if std::env::args().nth(2).as_deref() == Some("before-broker") {
        return run("before-broker", producing::a_producer_outlasts_a_missing_broker).await;
    }
    run("share-explicit", sharing::acknowledgements_decide_what_is_delivered_again).await?;
    run("share-implicit", sharing::members_whose_polls_are_cancelled_get_each_record_once).await?;
    if std::env::args().nth(2).as_deref() == Some("share") {
        return Ok(());
    }
    run("split", producing::large_batches_are_split).await?;
    run("placement", producing::keys_go_where_librdkafka_sends_them).await?;
    run("aborts", producing::aborted_and_cancelled_transactions_copy_each_record_once).await?;
    run("offsets", consuming::a_consumer_without_a_subscription_commits_and_resumes).await?;
    run("seeks", consuming::seeks_and_pauses_decide_the_next_record).await?;
    run("recreated", consuming::a_recreated_topic_is_read_from_its_start).await?;
    run("leaving", consuming::dropped_and_stalled_members_leave).await?;
    run("static", consuming::a_static_member_is_replaced_without_a_rebalance).await?;
    run("rust-leads", |fixture| mixed::check(fixture, ["rust", "rust", "java", "librdkafka"])).await?;
    run("java-leads", |fixture| mixed::check(fixture, ["java", "rust", "rust", "librdkafka"])).await?;
    run("librdkafka-leads", |fixture| mixed::check(fixture, ["librdkafka", "rust", "roundrobin", "rust"])).await
}

/// Runs a check as a task, which also proves that the clients' futures are `Send`.
async fn run<F: Future<Output = Result> + Send + 'static>(
    topic: &'static str,
    check: impl FnOnce(Fixture) -> F,
) -> Result {
    let bootstrap = std::env::args().nth(1).ok_or("usage: client-checks BOOTSTRAP [before-broker|share]")?;
    let config = Config::new(&bootstrap)
        .set("group.id", topic)
        .set("isolation.level", "read_committed")
        .set("heartbeat.interval.ms", 200)
        .set("session.timeout.ms", SESSION_TIMEOUT_MS);

    let task = tokio::spawn(check(Fixture { bootstrap, topic, config }));
    tokio::time::timeout(PATIENCE, task).await.map_err(|_| format!("{topic} did not finish"))???;
    println!("rust-client: {topic} passed");
    Ok(())
}

impl Fixture {
    fn with(&self, key: &str, value: impl ToString) -> Config {
        self.config.clone().set(key, value)
    }

    async fn create(&self, partitions: i32) -> Result {
        let topic = NewTopic::new(self.topic).partitions(partitions).set("retention.ms", -1);
        Admin::new(&self.config)?.create_topic(topic).await?;
        Ok(())
    }

    /// Writes numbers, each with that many seconds as its timestamp.
    async fn write(&self, partition: i32, numbers: Range<i64>) -> Result {
        let producer = Producer::new(&self.config).await?;
        for number in numbers {
            let mut record = ProducerRecord::new(&(), &number);
            record.partition = Some(partition);
            record.timestamp = Some(number * 1000);
            producer.send_record(self.topic, record).await?;
        }
        Ok(producer.flush().await?)
    }

    fn subscribe(&self, config: &Config) -> Result<Consumer> {
        let mut consumer = Consumer::new(config)?;
        consumer.subscribe(&[self.topic])?;
        Ok(consumer)
    }
}

async fn next_number(consumer: &mut Consumer) -> Result<i64> {
    Ok(consumer.recv().await?.decode::<(), i64>("")?.1)
}
