//! Ordinary types on their way through a topology.

use std::error::Error;

use highwater_registry_serdes::Registry;
use highwater_streams::{Builder, Record, TestDriver, Topic};

#[test]
fn borrowed_strings_are_written_like_owned_ones() -> Result<(), Box<dyn Error>> {
    let builder = Builder::new();
    builder.stream::<String, Vec<u8>>("in").map_values(|_, bytes| if bytes == [1, 2] { "yes" } else { "no" }).to("out");

    let mut driver = TestDriver::new(&builder.build()?)?;
    driver.pipe("in", "key", vec![1, 2], 0)?;
    assert_eq!(driver.read("out")?, [Record::new("key".to_owned(), "yes".to_owned(), 0)]);
    Ok(())
}

#[test]
fn a_value_passes_a_repartition_and_a_store_unchanged() -> Result<(), Box<dyn Error>> {
    let numbers = Topic::<(), f64>::new("in").values(Registry::mock().avro("in-value", r#""double""#)?);
    let builder = Builder::new();
    let rows = builder.stream(&numbers).map(|(), number| (true, (number, Some(None::<i32>))));
    rows.group_by_key().reduce("first", |first, _| first);

    let mut driver = TestDriver::new(&builder.build()?)?;
    driver.pipe(&numbers, (), f64::INFINITY, 0)?;
    driver.pipe(&numbers, (), 1.0, 0)?;
    assert_eq!(driver.get("first", &true)?, Some((f64::INFINITY, Some(None::<i32>))));
    Ok(())
}

#[test]
fn a_float_that_an_earlier_release_has_repartitioned_as_null_is_nan() -> Result<(), Box<dyn Error>> {
    let builder = Builder::new();
    builder
        .stream::<(), (i32, f64)>("in")
        .repartition("rows", None)
        .map_values(|(), (_, rate)| rate.is_nan())
        .to("out");

    let mut driver = TestDriver::new(&builder.build()?)?;
    driver.pipe("test-rows-repartition", (), "[1,null]", 0)?;
    assert_eq!(driver.read("out")?, [Record::new((), true, 0)]);
    Ok(())
}
