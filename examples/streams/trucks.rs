//! Divides trucks' positions into trips: `cargo run -p highwater-streams --example trucks`.
//! A trip ends when its truck is silent for two seconds.

mod demo;

use std::time::Duration;

use demo::{Demo, Result};
use highwater_streams::{Builder, Json, Sessions};
use serde::{Deserialize, Serialize};

/// A place on a road.
#[derive(Clone, Serialize, Deserialize)]
struct Position {
    km: f64,
    at_ms: i64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Trip {
    from_km: f64,
    to_km: f64,
}

impl Json for Position {}
impl Json for Trip {}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let demo = Demo::new("trucks").await?;
    let positions = demo.topic::<String, Position>("positions").await?.timestamps(|_, position| position.at_ms);
    let trips = demo.topic("trips").await?;

    let builder = Builder::new();
    // Without this, the last trips would end only when another position arrives.
    builder.advance_time_when_idle(Duration::from_secs(1));
    builder
        .stream(&positions)
        .map_values(|_, position| Trip { from_km: position.km, to_km: position.km })
        .group_by_key()
        .sessions(Sessions::with_gap(Duration::from_secs(2)))
        .final_results()
        .reduce("trips", |one, other| Trip {
            from_km: one.from_km.min(other.from_km),
            to_km: one.to_km.max(other.to_km),
        })
        .to(&trips);

    let start = std::time::UNIX_EPOCH.elapsed()?.as_secs().cast_signed() * 1000 - 60_000;
    for (truck, second, km) in
        [("red", 0, 10.0), ("red", 1, 10.5), ("blue", 2, 3.0), ("blue", 3, 4.0), ("red", 9, 10.5), ("red", 10, 12.0)]
    {
        demo.producer.send(&positions, &truck.to_owned(), &Position { km, at_ms: start + second * 1000 }).await?;
    }
    let streams = demo.start(&builder.build()?).await?;
    let km = |trip: Option<Trip>| trip.map_or(0.0, |trip| trip.to_km - trip.from_km);
    demo.print(&trips, 3, |session, trip| {
        format!("{}: {} km in {} ms", session.key, km(trip), session.end - session.start)
    })
    .await?;
    Ok(streams.close()?)
}
