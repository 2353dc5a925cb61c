//! Joins orders in Avro with their customers: `cargo run -p highwater-streams --example orders`.
//! The second argument is the registry's URL.

mod demo;

use demo::{Demo, Result};
use highwater_registry_serdes::Registry;
use highwater_streams::{Builder, Config, Json};
use serde::{Deserialize, Serialize};

const ORDER_SCHEMA: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "customer", "type": "long"}, {"name": "item", "type": "string"}]}"#;

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    customer: i64,
    item: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Customer {
    name: String,
    city: String,
}

impl Json for Order {}
impl Json for Customer {}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let demo = Demo::new("orders").await?;
    let url = std::env::args().nth(2).unwrap_or("http://localhost:8081".to_owned());
    let registry = Registry::new(&Config::default().set("schema.registry.url", url))?;
    let orders = demo.topic::<i64, Order>("orders").await?;
    let orders = orders.clone().values(registry.avro(&format!("{}-value", orders.name()), ORDER_SCHEMA)?);
    let (customers, shipments) = (demo.topic::<i64, Customer>("customers").await?, demo.topic("shipments").await?);

    let builder = Builder::new();
    let ship = |order: Order, to: Customer| format!("{} for {} in {}", order.item, to.name, to.city);
    builder
        .table(&orders)
        .join_on("shipments", &builder.table(&customers), |_, order| Some(order.customer), ship)
        .to(&shipments);

    let customer = |city: &str| Customer { name: "Ana".to_owned(), city: city.to_owned() };
    demo.producer.send(&customers, &7, &customer("Lisbon")).await?;
    for (id, item) in [(1, "a kayak"), (2, "a paddle")] {
        demo.producer.send(&orders, &id, &Order { customer: 7, item: item.to_owned() }).await?;
    }
    let streams = demo.start(&builder.build()?).await?;
    let line = |id, shipment: Option<String>| format!("order {id}: {}", shipment.unwrap_or_default());
    demo.print(&shipments, 2, line).await?;

    println!("Ana moves, and the topic then has:");
    demo.producer.send(&customers, &7, &customer("Porto")).await?;
    demo.print(&shipments, 4, line).await?;
    Ok(streams.close()?)
}
