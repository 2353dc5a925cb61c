//! Transactions of the Rust client, and what readers see of them by default.

use highwater_client::{Config, Consumer, Error, Producer};
use tokio::runtime::{Builder, Runtime};

use crate::cli::Fixture;

pub fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Writes a record to topic `t` in an aborted, a committed and an open transaction, and returns their producer.
pub async fn write_one_of_each(fixture: &Fixture) -> Producer {
    let producer = Producer::new(&config(fixture)).await.unwrap();
    let write = async |name: &str| {
        producer.send("t", &"1".to_owned(), &format!("\"{name}\"")).await.unwrap();
        producer.flush().await.unwrap();
    };
    write("aborted").await;
    producer.abort().await.unwrap();
    write("committed").await;
    producer.commit().await.unwrap();
    write("open").await;
    producer
}

fn config(fixture: &Fixture) -> Config {
    let config = Config::new(&fixture.broker.address().to_string());
    config.set("transactional.id", "shop").set("group.id", "g").set("enable.auto.commit", false)
}

fn start() -> Fixture {
    let fixture = Fixture::over(tempfile::tempdir().unwrap(), &[]);
    fixture.lines(&["topic", "create", "t", "--partitions", "1"]);
    fixture
}

#[test]
fn consume_and_the_rust_client_read_only_committed_records_by_default() {
    let fixture = start();
    runtime().block_on(async {
        let _open = write_one_of_each(&fixture).await;

        let mut consumer = Consumer::new(&config(&fixture)).unwrap();
        consumer.subscribe(&["t"]).unwrap();
        assert_eq!(consumer.recv().await.unwrap().offset, 2);

        let done = fixture.run_with(&["consume", "t", "--exit-at-end"], "");
        assert_eq!((done.code, done.stdout.as_str()), (0, "\"committed\"\n"));
        assert!(done.stderr.contains("an open transaction hides the records of t-0 from offset 4 on"), "{done:?}");
        assert_eq!(fixture.lines(&["consume", "t", "--exit-at-end", "--read-uncommitted"]).len(), 3);
    });
}

/// The commit named its topic, so the group skipped the first records of the new one.
#[test]
fn a_transaction_commits_no_offset_to_a_topic_that_was_created_again() {
    let fixture = start();
    fixture.produce("old\n", &["t"]);
    runtime().block_on(async {
        let producer = Producer::new(&config(&fixture)).await.unwrap();
        let mut consumer = Consumer::new(&config(&fixture)).unwrap();
        consumer.subscribe(&["t"]).unwrap();
        consumer.recv().await.unwrap();

        // These block the runtime, so the consumer does not notice them.
        fixture.lines(&["topic", "delete", "t"]);
        fixture.lines(&["topic", "create", "t", "--partitions", "1"]);
        fixture.produce("new\n", &["t"]);

        let outcome = producer.commit_with(&mut consumer).await;
        assert!(matches!(&outcome, Err(Error::Aborted(why)) if why.contains("UNKNOWN_TOPIC_ID")), "{outcome:?}");
        assert_eq!(consumer.recv().await.unwrap().value.as_deref(), Some(&b"new"[..]));
        producer.commit_with(&mut consumer).await.unwrap();
    });
}
