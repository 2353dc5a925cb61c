//! The share consumer.

use std::time::Duration;

use highwater_client::{Acknowledgement, Config, Producer, Session, ShareConsumer, ShareMessage};
use highwater_client_machine::Target;
use highwater_client_machine::admin::configs::{self, Resource};
use tokio::time::timeout;

use crate::{Fixture, Result};

pub async fn acknowledgements_decide_what_is_delivered_again(fixture: Fixture) -> Result {
    let config = prepare(&fixture, 1).await?.set("share.acknowledgement.mode", "explicit");
    fixture.write(0, 0..3).await?;
    Producer::new(&config).await?.send(fixture.topic, &(), &"no number".to_owned()).await?.await?;

    let mut first = subscribe(&fixture, &config)?;
    let messages = take(&mut first, 4).await?;
    let numbers: Vec<_> = messages.iter().map(|message| number(message).ok()).collect();
    assert_eq!(numbers, [Some(0), Some(1), Some(2), None]);

    let kinds = [Acknowledgement::Accept, Acknowledgement::Release, Acknowledgement::Renew, Acknowledgement::Reject];
    for (message, kind) in messages.iter().zip(kinds) {
        first.acknowledge(message, kind);
    }
    let confirmed = first.commit().await?.into_result()?;
    assert_eq!(confirmed.iter().map(|range| range.acknowledgement).collect::<Vec<_>>(), kinds);
    first.accept(&messages[1]);
    assert_eq!(first.commit().await?.failed.len(), 1, "a released record is no longer locked");

    let mut second = subscribe(&fixture, &config)?;
    assert_eq!(deliveries(&second.poll().await?), [(1, 2)]);
    drop(first);
    let released = timeout(messages[2].lock_duration() / 2, second.poll()).await??;
    assert_eq!(deliveries(&released), [(2, 1)], "a close spends no delivery");
    second.close().await?.into_result()?;
    Ok(())
}

pub async fn members_whose_polls_are_cancelled_get_each_record_once(fixture: Fixture) -> Result {
    let config = prepare(&fixture, 3).await?.set("max.poll.records", 7);
    for partition in 0..3 {
        let first = i64::from(partition) * 100;
        fixture.write(partition, first..first + 100).await?;
    }

    let mut members = [subscribe(&fixture, &config)?, subscribe(&fixture, &config)?];
    let mut numbers = Vec::new();
    while numbers.len() < 300 {
        for member in &mut members {
            let messages = timeout(Duration::from_millis(1), member.poll()).await.unwrap_or(Ok(Vec::new()))?;
            assert!(messages.len() <= 7);
            for message in messages {
                numbers.push(number(&message)?);
            }
        }
    }
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..300));

    let mut confirmed = Vec::new();
    for mut member in members {
        confirmed.extend(member.commit().await?.into_result()?);
        member.close().await?;
    }
    assert_eq!(confirmed.into_iter().flat_map(|range| range.offsets).count(), 300);
    Ok(())
}

/// Creates the topic, and makes the group start at its first record.
async fn prepare(fixture: &Fixture, partitions: i32) -> Result<Config> {
    let config = Config::new(&fixture.bootstrap).set("group.id", fixture.topic);
    let change = Resource::Group(fixture.topic).alteration([("share.auto.offset.reset", Some("earliest".to_owned()))]);
    let response = Session::new(&config.resolve()?.0).call(Target::Any, configs::alter(vec![change])).await?;
    assert_eq!(response.responses[0].error_code, 0);

    fixture.create(partitions).await?;
    Ok(config)
}

fn subscribe(fixture: &Fixture, config: &Config) -> Result<ShareConsumer> {
    let mut consumer = ShareConsumer::new(config)?;
    consumer.subscribe(&[fixture.topic])?;
    Ok(consumer)
}

async fn take(consumer: &mut ShareConsumer, count: usize) -> Result<Vec<ShareMessage>> {
    let mut messages = Vec::new();
    while messages.len() < count {
        messages.extend(consumer.poll().await?);
    }
    Ok(messages)
}

fn number(message: &ShareMessage) -> Result<i64> {
    Ok(message.decode::<(), i64>("")?.1)
}

fn deliveries(messages: &[ShareMessage]) -> Vec<(i64, u16)> {
    messages.iter().map(|message| (message.offset, message.delivery_count)).collect()
}
