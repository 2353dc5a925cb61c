//! Positions, commits and membership.

use std::future::poll_fn;
use std::pin::Pin;

use futures_core::Stream;
use highwater_client::{Admin, Consumer, ConsumerEvent, Error, Producer, SeekTo};

use crate::{Fixture, Result, next_number};

pub async fn a_consumer_without_a_subscription_commits_and_resumes(fixture: Fixture) -> Result {
    fixture.create(1).await?;
    fixture.write(0, 0..10).await?;
    let mut consumer = Consumer::new(&fixture.with("enable.auto.offset.store", false))?;
    consumer.seek(fixture.topic, 0, SeekTo::Committed)?;
    let first = consumer.recv().await?;
    consumer.recv().await?;
    consumer.commit().await?;
    assert_eq!(consumer.committed(fixture.topic, 0).await?, None);
    consumer.store_offset(&first)?;
    consumer.close().await?;

    let mut consumer = Consumer::new(&fixture.with("enable.auto.commit", false))?;
    consumer.seek(fixture.topic, 0, SeekTo::Committed)?;
    assert_eq!(next_number(&mut consumer).await?, 1);
    Producer::new(&fixture.with("transactional.id", fixture.topic)).await?.commit_with(&mut consumer).await?;
    assert_eq!(consumer.committed(fixture.topic, 0).await?, Some(2));
    consumer.commit_offsets(&[(fixture.topic, 0, 7)]).await?;
    assert_eq!(consumer.position(fixture.topic, 0), Some(2));
    assert!(consumer.commit_offsets(&[("misspelled", 0, 7)]).await.is_err());

    consumer.subscribe(&[fixture.topic])?;
    assert_eq!(next_number(&mut consumer).await?, 7);
    let outsiders = Consumer::new(&fixture.config)?.commit_message(&first).await;
    assert!(matches!(outsiders, Err(Error::Rejected { code: "UNKNOWN_MEMBER_ID", .. })), "{outsiders:?}");
    Ok(())
}

pub async fn seeks_and_pauses_decide_the_next_record(fixture: Fixture) -> Result {
    fixture.create(2).await?;
    fixture.write(0, 0..10).await?;
    let mut consumer = fixture.subscribe(&fixture.with("enable.partition.eof", true))?;
    assert!(matches!(consumer.next_event().await?, ConsumerEvent::Assigned(partitions) if partitions.len() == 2));
    for (to, expected) in [(SeekTo::Timestamp(4500), 5), (SeekTo::Beginning, 0), (SeekTo::Offset(3), 3)] {
        consumer.seek(fixture.topic, 0, to)?;
        assert_eq!(next_number(&mut consumer).await?, expected);
    }

    consumer.pause(fixture.topic, 0);
    fixture.write(1, 20..21).await?;
    assert_eq!(next_number(&mut consumer).await?, 20);
    assert!(matches!(consumer.next_event().await?, ConsumerEvent::EndOfPartition { partition: 1, offset: 1, .. }));

    consumer.resume(fixture.topic, 0);
    let streamed = poll_fn(|context| Pin::new(&mut consumer).poll_next(context)).await;
    assert_eq!(streamed.ok_or("the stream has ended")??.offset, 4);

    consumer.pause(fixture.topic, 0);
    consumer.seek(fixture.topic, 0, SeekTo::End)?;
    consumer.commit().await?;
    assert_eq!(consumer.committed(fixture.topic, 0).await?, Some(10), "a commit waits for the offset of a seek");
    Ok(())
}

pub async fn a_recreated_topic_is_read_from_its_start(fixture: Fixture) -> Result {
    fixture.create(1).await?;
    fixture.write(0, 0..1).await?;
    let mut admin = Admin::new(&fixture.config)?;
    let mut consumer = Consumer::new(&fixture.with("enable.auto.commit", false))?;
    consumer.assign(fixture.topic, 0, None);
    let old = consumer.recv().await?;

    admin.delete_topic(fixture.topic).await?;
    assert!(matches!(consumer.recv().await, Err(Error::Unavailable(_))));
    assert!(!admin.topics().await?.contains_key(fixture.topic));

    fixture.create(1).await?;
    fixture.write(0, 10..20).await?;
    assert!(matches!(consumer.commit_message(&old).await, Err(Error::Rejected { code: "UNKNOWN_TOPIC_ID", .. })));
    assert_eq!(next_number(&mut consumer).await?, 10);
    Ok(consumer.commit().await?)
}

pub async fn dropped_and_stalled_members_leave(fixture: Fixture) -> Result {
    fixture.create(1).await?;
    fixture.write(0, 0..1).await?;

    // The first member's runtime ends with it, as in `main`.
    let fixture = tokio::task::spawn_blocking(move || -> Result<Fixture> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { next_number(&mut fixture.subscribe(&fixture.config)?).await })?;
        Ok(fixture)
    });
    let fixture = fixture.await??;

    let mut stalled = fixture.subscribe(&fixture.with("max.poll.interval.ms", 2000))?;
    assert_eq!(next_number(&mut stalled).await?, 0);
    let mut dropped = fixture.subscribe(&fixture.config)?;
    assert_eq!(next_number(&mut dropped).await?, 0);
    drop(dropped);

    assert!(stalled.commit().await.is_err());
    assert!(matches!(stalled.next_event().await?, ConsumerEvent::Lost(_)));
    assert_eq!(next_number(&mut stalled).await?, 0);
    Ok(())
}

pub async fn a_static_member_is_replaced_without_a_rebalance(fixture: Fixture) -> Result {
    fixture.create(2).await?;
    fixture.write(0, 0..3).await?;
    // With an eager assignor, any rebalance would revoke the neighbour's partition.
    let member =
        |id| fixture.subscribe(&fixture.with("group.instance.id", id).set("partition.assignment.strategy", "range"));
    let mut first = member("a")?;
    first.next_event().await?;
    let mut neighbour = member("b")?;
    first.pause(fixture.topic, 0);
    assert!(matches!(first.next_event().await?, ConsumerEvent::Revoking(_)));
    first.resume(fixture.topic, 0);
    assert_eq!(next_number(&mut first).await?, 0);
    assert_eq!(neighbour.next_event().await?, ConsumerEvent::Assigned(vec![(fixture.topic.to_owned(), 1)]));
    first.close().await?;

    let mut second = member("a")?;
    assert_eq!(next_number(&mut second).await?, 1);
    let mut third = member("a")?;
    assert_eq!(next_number(&mut third).await?, 1);
    assert!(matches!(second.commit().await, Err(Error::Rejected { code: "FENCED_INSTANCE_ID", .. })));

    fixture.write(1, 9..10).await?;
    assert!(matches!(neighbour.next_event().await?, ConsumerEvent::Message(_)));
    Ok(())
}
