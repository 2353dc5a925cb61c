use crate::fixture::Fixture;

#[test]
fn partitions_are_merged_by_the_timestamp_column() {
    let mut fixture = Fixture::default();
    fixture.run("CREATE STREAM s (g INT, t BIGINT) WITH (VALUE_FORMAT='JSON', PARTITIONS=4, TIMESTAMP='t');");
    for time in 0..31 {
        fixture.produce("S", time % 3, None, Some(format!(r#"{{"g":1,"t":{time}}}"#).as_bytes()));
    }

    let counts = fixture.rows("SELECT COUNT(*) FROM s WINDOW TUMBLING (SIZE 10 MILLISECONDS) GROUP BY g EMIT FINAL;");
    assert_eq!(counts, ["10", "10", "10"]);
    let first = fixture.rows("SELECT ROWTIME, ROWPARTITION, ROWOFFSET FROM s EMIT CHANGES LIMIT 4;");
    assert_eq!(first, ["0|0|0", "1|1|0", "2|2|0", "3|0|1"]);
    assert_eq!(fixture.rows("SELECT 1 FROM s EMIT CHANGES;").len(), 31);
}
