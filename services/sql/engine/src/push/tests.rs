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

/// A row just behind the edge of a window ended the query as late.
#[test]
fn final_results_wait_for_rows_that_are_a_little_out_of_order() {
    let mut fixture = Fixture::default();
    fixture.run("CREATE STREAM s (k INT KEY, g INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=2);");
    for time in [900, 1010, 990, 2100, 1999] {
        fixture.run(&format!("INSERT INTO s (ROWTIME, k, g) VALUES ({time}, 1, 1);"));
    }

    for group in ["k", "g"] {
        let query = format!("SELECT COUNT(*) FROM s WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY {group} EMIT FINAL");
        assert_eq!(fixture.rows(&format!("{query};")), ["2", "2"]);
        assert_eq!(fixture.rows(&format!("{query} LIMIT 1;")), ["2"]);
    }
}

#[test]
fn an_outer_join_waits_for_a_partner_that_is_a_little_out_of_order() {
    let mut fixture = Fixture::default();
    fixture.run(
        "CREATE STREAM a (k INT KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
         CREATE STREAM b (k INT KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
         INSERT INTO a (ROWTIME, k, n) VALUES (100, 1, 1), (200, 2, 2);
         INSERT INTO b (ROWTIME, k, n) VALUES (3000, 3, 30), (150, 1, 10);",
    );

    let query = "SELECT a.n, COALESCE(b.n, 0) FROM a LEFT JOIN b WITHIN 1 SECOND ON a.k = b.k EMIT CHANGES;";
    assert_eq!(fixture.rows(query), ["1|10", "2|0"]);
}
