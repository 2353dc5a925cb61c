//! Delivery, placement and transactions.

use std::future::ready;

use highwater_client::{Admin, Consumer, Error, NewTopic, Producer};

use crate::{Fixture, Result, mixed, next_number};

pub async fn a_producer_outlasts_a_missing_broker(fixture: Fixture) -> Result {
    let patient = Producer::new(&fixture.with("message.timeout.ms", 0).set("partitioner", "consistent_random")).await?;
    let waiting = patient.send(fixture.topic, &(), &0_i64).await?;
    let hasty = Producer::new(&fixture.config).await?;
    assert!(matches!(hasty.send(fixture.topic, &(), &1_i64).await?.await, Err(Error::Unavailable(_))));
    println!("the broker may start");

    assert_eq!(waiting.await?.offset, Some(0));
    assert_eq!(hasty.send(fixture.topic, &(), &2_i64).await?.await?.offset, Some(1), "the failed record is not sent");
    Ok(())
}

pub async fn large_batches_are_split(fixture: Fixture) -> Result {
    const COUNT: i64 = 2000;
    Admin::new(&fixture.config)?.create_topic(NewTopic::new(fixture.topic).set("max.message.bytes", 4000)).await?;
    let plain = Producer::new(&fixture.config).await?;
    let transactional = Producer::new(&fixture.with("transactional.id", fixture.topic)).await?;

    let mut next_offset = 0;
    for (producer, oversized) in [(&plain, Some(700)), (&transactional, None)] {
        let mut deliveries = Vec::new();
        for number in 0..COUNT {
            let value = vec![0_u8; if oversized == Some(number) { 5000 } else { 100 }];
            deliveries.push((number, producer.send(fixture.topic, &(), &value).await?));
        }
        for (number, delivery) in deliveries {
            if oversized == Some(number) {
                assert!(matches!(delivery.await, Err(Error::Rejected { code: "MESSAGE_TOO_LARGE", .. })));
            } else {
                assert_eq!(delivery.await?.offset, Some(next_offset));
                next_offset += 1;
            }
        }
    }
    Ok(transactional.commit().await?)
}

pub async fn keys_go_where_librdkafka_sends_them(fixture: Fixture) -> Result {
    fixture.create(7).await?;
    Admin::new(&fixture.config)?.create_topic(NewTopic::new("placed").partitions(7)).await?;
    let mut consumer = fixture.subscribe(&fixture.config)?;

    for name in ["consistent", "consistent_random", "murmur2", "murmur2_random", "fnv1a", "fnv1a_random"] {
        assert!(mixed::librdkafka(&fixture)?.arg(name).status().await?.success());
        let producer = Producer::new(&fixture.with("partitioner", name).set("linger.ms", 0)).await?;
        for _ in 0..50 {
            let theirs = consumer.recv().await?;
            let (key, value): (Option<String>, String) = theirs.decode("")?;
            let ours = producer.send("placed", &key, &value).await?.await?;
            assert_eq!(ours.partition, theirs.partition, "{name} of {key:?}");
        }
    }
    Ok(())
}

pub async fn aborted_and_cancelled_transactions_copy_each_record_once(fixture: Fixture) -> Result {
    const COUNT: i64 = 6;
    fixture.create(1).await?;
    fixture.write(0, 0..COUNT).await?;
    let config = fixture.with("enable.auto.commit", false).set("transactional.id", fixture.topic);
    let mut consumer = fixture.subscribe(&config)?;
    let mut producer = Producer::new(&config).await?;

    for (step, expected) in [0, 1, 0, 1, 1, 1, 2, 2, 2, 3, 4, 5].into_iter().enumerate() {
        assert_eq!(next_number(&mut consumer).await?, expected, "step {step}");
        producer.send("copies", &(), &expected).await?.await?;
        match step {
            0 | 3 => producer.abort().await?,
            1 => assert!(matches!(producer.commit_with(&mut consumer).await, Err(Error::Aborted(_)))),
            4 => producer.abort_with(&mut consumer).await?,
            5 => cancel(producer.commit_with(&mut consumer)).await,
            6 => {
                producer.send("copies", &(), &vec![0_u8; 2 << 20]).await?;
                cancel(producer.commit_with(&mut consumer)).await;
            }
            7 => {
                let fenced = std::mem::replace(&mut producer, Producer::new(&config).await?);
                assert!(matches!(fenced.commit_with(&mut consumer).await, Err(Error::Unavailable(_))));
            }
            _ => producer.commit_with(&mut consumer).await?,
        }
    }
    assert_eq!(consumer.committed(fixture.topic, 0).await?, Some(COUNT));

    let mut reader = Consumer::new(&config)?;
    reader.assign("copies", 0, None);
    for number in 0..COUNT {
        assert_eq!(next_number(&mut reader).await?, number);
    }
    Ok(())
}

/// Starts a call, and drops it before any broker can respond.
async fn cancel(call: impl Future) {
    tokio::select! {
        biased;
        _ = call => panic!("the call needs a response"),
        () = ready(()) => {}
    }
}
