//! Counts words, and queries the counts: `cargo run -p highwater-streams --example word_count`.

mod demo;

use std::time::Duration;

use demo::{Demo, Result};
use highwater_streams::Builder;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let demo = Demo::new("word-count").await?;
    let (lines, counts) = (demo.topic::<(), String>("lines").await?, demo.topic("counts").await?);

    let builder = Builder::new();
    builder
        .stream(&lines)
        .flat_map_values(|(), line| line.split_whitespace().map(str::to_lowercase).collect::<Vec<_>>())
        .group_by(|(), word| word.clone())
        .count("counts")
        .to(&counts);

    for line in ["High water", "Low water"] {
        demo.producer.send(&lines, &(), &line.to_owned()).await?;
    }
    let streams = demo.start(&builder.build()?).await?;
    demo.print(&counts, 4, |word, count| format!("{word}: {}", count.unwrap_or(0))).await?;

    // A consumer can see a commit a moment before the instance learns of it.
    let queries = streams.queries();
    while queries.get::<String, i64>("counts", &"water".to_owned()).await? != Some(2) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    println!("the store has {:?}", queries.range::<String, i64>("counts", None, None).await?);
    Ok(streams.close()?)
}
