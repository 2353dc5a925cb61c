#![expect(clippy::disallowed_types, reason = "applications have hash maps in their rows")]

use std::collections::{HashMap, HashSet};

use highwater_serdes::SerdeError;

use super::*;
use crate::{Builder, TestDriver};

const CUSTOMER: i64 = 7;
const ORDER: i64 = 1;

/// A row with an encoding of its own that is not canonical.
#[derive(Clone)]
struct Unordered(HashSet<u8>);

impl Data for Unordered {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        out.extend(&self.0);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        Ok(Self(bytes.iter().copied().collect()))
    }
}

/// Pipes an order into a join with its customer, and expects the result.
fn joined<V: Data, W: Data>(order: V, derive: impl Fn(Table<i64, V>) -> Table<i64, W>) -> TestDriver {
    let builder = Builder::new();
    let customers = builder.table::<i64, String>("customers");
    derive(builder.table("orders")).join_on("join", &customers, |_, _| Some(CUSTOMER), |_, name| name).to("out");

    let mut driver = TestDriver::new(&builder.build().unwrap()).unwrap();
    driver.pipe("customers", CUSTOMER, "Ada".to_owned(), 0).unwrap();
    driver.pipe("orders", ORDER, order, 1).unwrap();
    assert_eq!(driver.read("out").unwrap(), [Record::new(ORDER, "Ada".to_owned(), 1)]);
    driver
}

fn accepts_hash_of(driver: &mut TestDriver, row: &[u8]) -> bool {
    let response = Response { hash: Some(RowHash::of(row)), right: Some("Grace".to_owned()) };
    driver.pipe("test-join-subscription-response-topic", ORDER, response, 2).unwrap();
    !driver.read::<i64, String>("out").unwrap().is_empty()
}

/// A row that was read back from its store had another order, so its response counted as outdated.
#[test]
fn rows_with_hash_maps_find_their_partners() {
    let row = || (0..20).zip(0..).collect::<HashMap<i32, i32>>();
    joined(row(), |orders| orders);
    joined(0_i64, |orders| orders.map_values(move |_, _| row()));
    joined(Unordered((0..20).collect()), |orders| orders.filter(|_, _| true));
}

#[test]
fn the_hash_of_an_earlier_release_is_accepted() {
    let mut driver = joined(1.0_f64, |orders| orders.map_values(|_, price| (price, Some(price / 0.0))));
    assert!(accepts_hash_of(&mut driver, b"[1.0,null]"));
    assert!(!accepts_hash_of(&mut driver, b"[2.0,null]"));
}

#[test]
fn a_response_for_an_earlier_row_is_dropped() {
    let mut stored = joined(5_i64, |orders| orders);
    assert!(!accepts_hash_of(&mut stored, &4_i64.to_be_bytes()));

    // The store has 5, which is what the computed row was before.
    let mut computed = joined(5_i64, |orders| orders.map_values(|_, count| count + 1));
    assert!(!accepts_hash_of(&mut computed, &5_i64.to_be_bytes()));
    assert!(accepts_hash_of(&mut computed, &6_i64.to_be_bytes()));
}
