//! Flags a card that is used more than three times in five minutes:
//! `cargo run -p highwater-streams --example fraud`.

mod demo;

use std::time::Duration;

use demo::{Demo, Result};
use highwater_streams::{Builder, Json, Windows};
use serde::{Deserialize, Serialize};

const MINUTE_MS: i64 = 60_000;

#[derive(Clone, Serialize, Deserialize)]
struct Payment {
    cents: i64,
    at_ms: i64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Activity {
    payments: u32,
    cents: i64,
}

impl Json for Payment {}
impl Json for Activity {}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let demo = Demo::new("fraud").await?;
    let payments = demo.topic::<String, Payment>("payments").await?.timestamps(|_, payment| payment.at_ms);
    let alerts = demo.topic::<String, Activity>("alerts").await?;

    let builder = Builder::new();
    builder
        .stream(&payments)
        .group_by_key()
        .windowed_by(Windows::tumbling(Duration::from_mins(5)).grace(Duration::from_mins(1)))
        .final_results()
        .aggregate("activity", Activity::default(), |_, payment, sum| Activity {
            payments: sum.payments + 1,
            cents: sum.cents + payment.cents,
        })
        .to_stream()
        .flat_map(|window, activity| activity.filter(|it| it.payments > 3).map(|it| (window.key, it)))
        .to(&alerts);

    // The last payment moves stream time past the first window and its grace period.
    let start = std::time::UNIX_EPOCH.elapsed()?.as_secs().cast_signed() / 3600 * 60 * MINUTE_MS - 60 * MINUTE_MS;
    for (card, minute, cents) in
        [("ana", 0, 900), ("bo", 1, 100), ("bo", 1, 100), ("bo", 2, 100), ("bo", 4, 49_900), ("ana", 7, 400)]
    {
        demo.producer.send(&payments, &card.to_owned(), &Payment { cents, at_ms: start + minute * MINUTE_MS }).await?;
    }
    let streams = demo.start(&builder.build()?).await?;
    demo.print(&alerts, 1, |card, it| {
        format!("card {card}: {} payments of {} cents in five minutes", it.payments, it.cents)
    })
    .await?;
    Ok(streams.close()?)
}
