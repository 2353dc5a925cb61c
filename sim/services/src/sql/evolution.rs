//! A stream in Avro whose producers change their schema: the INT `price` becomes the DOUBLE `cost`, with an alias.
//!
//! A record's timestamp is its price in quarters, so the right result needs no decoder. A fraction is unreadable.

use std::sync::Arc;

use highwater_formats::{ParsedSchema, SchemaType};
use highwater_sim::rng::Stream;
use highwater_sql_engine::Registry;
use highwater_streams_engine::{DropReason, RawRecord};
use highwater_streams_sim::internal::{Comparison, InputRecord, Scenario};
use serde_json::json;

use crate::job::counts;

/// The names and topics of the stream, and of its copy.
pub(super) const SALES: &str = "sales";
pub(super) const PRICES: &str = "prices";

/// Registers both schemas, with the ids 1 and 2.
pub(super) fn register(registry: &dyn Registry) {
    let old = json!({"name": "price", "type": "int", "default": 0});
    let new = json!({"name": "cost", "type": "double", "default": 0, "aliases": ["price"]});
    for field in [old, new] {
        let text = json!({"type": "record", "name": "Sale", "fields": [field]}).to_string();
        let schema = ParsedSchema::parse(SchemaType::Avro, &text, &[]).expect("the schema is valid");
        registry.register(&format!("{SALES}-value"), &schema).expect("the registry is in memory");
    }
}

pub(super) fn add_to(scenario: &mut Scenario, rng: &mut Stream) {
    scenario.inputs.insert(SALES.to_owned());
    scenario.outputs.insert(PRICES.to_owned(), Comparison::Unordered);
    scenario.backlog.extend((0..10).map(|_| sale(scenario.partitions, rng)));
    for burst in &mut scenario.live {
        burst.records.push(sale(scenario.partitions, rng));
    }

    let check_of_job = scenario.count_check.take().expect("a job without an intervention has one");
    scenario.count_check = Some(Arc::new(move |inputs, found| {
        check_of_job(inputs, found)?;
        let copies = found.iter().filter(|(id, _)| id.contains(&PRICES.to_uppercase()));
        let unreadable = copies.map(|(_, own)| counts::dropped(own, DropReason::Unreadable)).sum();
        let sales = inputs.iter().filter(|input| input.topic == SALES).count();
        counts::compare("fractions", unreadable, sales - expected(inputs).len())
    }));
}

pub(super) fn expected(inputs: &[InputRecord]) -> Vec<RawRecord> {
    let sales = inputs.iter().filter(|input| input.topic == SALES).map(|input| &input.record);
    let whole = sales.filter(|sale| is_whole(sale));
    whole.map(|sale| RawRecord { value: Some((sale.timestamp / 4).to_string().into()), ..sale.clone() }).collect()
}

/// Whether a record's price fits the column.
pub(super) fn is_whole(sale: &RawRecord) -> bool {
    sale.timestamp % 4 == 0
}

fn sale(partitions: i32, rng: &mut Stream) -> InputRecord {
    let price = rng.between(1, 60) as u8;
    let (schema_id, quarters, payload) = if rng.chance(400) {
        (1, 4 * price, vec![2 * price])
    } else {
        let quarters = 4 * price + rng.pick(&[0, 3]);
        (2, quarters, (f64::from(quarters) / 4.0).to_le_bytes().to_vec())
    };

    let value = [vec![0, 0, 0, 0, schema_id], payload].concat();
    let record = RawRecord {
        timestamp: quarters.into(),
        key: Some("k".into()),
        value: Some(value.into()),
        ..RawRecord::default()
    };
    InputRecord { topic: SALES.to_owned(), partition: rng.index(partitions as usize) as i32, record }
}
