mod live;

use self::live::{Live, Write};
use crate::fixture::Fixture;

const HOUR_MS: i64 = 3_600_000;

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

/// A row with `g = 'a'` in each of some partitions, twice a second for 30 s.
fn steady(topic: &'static str, partitions: i32) -> Vec<Write> {
    let times = (0..30_000).step_by(500);
    times.flat_map(|time| (0..partitions).map(move |partition| Write::at(time, topic, partition, "a"))).collect()
}

fn final_counts(source: &str, filter: &str, group: &str) -> String {
    format!("SELECT COUNT(*) FROM {source} WINDOW TUMBLING (SIZE 2 SECONDS) {filter} GROUP BY {group} EMIT FINAL;")
}

/// Asserts that there are at least five rows, and that all are this one.
#[track_caller]
fn assert_all(rows: &[String], expected: &str) {
    assert!(rows.len() >= 5 && rows.iter().all(|row| row == expected), "{rows:?}");
}

/// Such a record blocked its partition while another one grew, and made the records after it late.
#[test]
fn a_record_from_a_fast_clock_blocks_no_partition_and_closes_no_window() {
    for (topic, partitions, count) in [("S", 2, "8"), ("ONE", 1, "4")] {
        for filter in ["WHERE g = 'a'", ""] {
            let mut writes = steady(topic, partitions);
            writes.push(Write { timestamp: HOUR_MS, ..Write::at(1200, topic, 0, "z") });
            assert_all(&Live::rows(&final_counts(topic, filter, "g"), writes, 30_000), count);
        }
    }
}

#[test]
fn a_tables_update_from_a_fast_clock_is_applied_and_so_are_later_ones() {
    let query = "SELECT t.g FROM one JOIN t ON one.k = t.k WINDOW TUMBLING (SIZE 2 SECONDS) GROUP BY t.g EMIT FINAL;";
    let ahead = Write { timestamp: HOUR_MS, ..Write::at(-100, "T", 0, "blocked") };
    let other_key = Write { key: "other".to_owned(), ..ahead.clone() };

    for updates in [vec![ahead], vec![other_key, Write::at(-50, "T", 0, "blocked")]] {
        let writes = [steady("ONE", 1), vec![Write::at(-5000, "T", 0, "open")], updates].concat();
        assert_all(&Live::rows(query, writes, 30_000), "blocked");
    }
}

#[test]
fn windows_follow_the_wall_clock_if_all_records_are_ahead_of_it() {
    for group in ["k", "g"] {
        let writes = steady("ONE", 1).into_iter().map(|write| Write { timestamp: write.timestamp + 4000, ..write });
        assert_all(&Live::rows(&final_counts("one", "", group), writes.collect(), 35_000), "4");
    }
}

/// Such a partition was taken for idle, so a join found the old row and a final count lacked a row.
#[test]
fn records_wait_for_an_older_one_in_an_open_transaction() {
    // The transaction begins before the query, or after it.
    for time in [-500, 1000] {
        let update = Write { committed_at: 4000, ..Write::at(time, "T", 0, "blocked") };
        let writes = vec![Write::at(-5000, "T", 0, "open"), update, Write::at(time + 100, "ONE", 0, "a")];
        let rows = Live::rows("SELECT t.g FROM one JOIN t ON one.k = t.k EMIT CHANGES;", writes, 6000);
        assert_eq!(rows, ["blocked"]);
    }

    let open = Write { committed_at: 20_000, ..Write::at(100, "S", 1, "a") };
    let writes = vec![open, Write::at(200, "S", 0, "a"), Write::at(9000, "S", 0, "a")];
    assert_eq!(Live::rows(&final_counts("s", "", "g"), writes, 40_000), ["2"]);
}

#[test]
fn a_producer_that_always_has_an_open_transaction_holds_the_others_only_until_each_commit() {
    let mut writes = steady("S", 2);
    for write in writes.iter_mut().filter(|write| write.partition == 1) {
        write.committed_at = (write.written_at / 3000 + 1) * 3000;
    }
    assert_all(&Live::rows(&final_counts("s", "", "g"), writes, 30_000), "8");
}

/// The window stayed open for as long as the topic grew.
#[test]
fn filtered_rows_close_a_window() {
    for (group, grace) in [("g", ""), ("k", ""), ("g", ", GRACE PERIOD 1 SECOND")] {
        let mut writes: Vec<_> = steady("S", 2).into_iter().map(|write| Write { value: "z", ..write }).collect();
        writes.push(Write::at(100, "S", 0, "a"));

        let window = format!("WINDOW TUMBLING (SIZE 2 SECONDS{grace})");
        let query = format!("SELECT COUNT(*) FROM s {window} WHERE g = 'a' GROUP BY {group} EMIT FINAL;");
        assert_eq!(Live::rows(&query, writes, 15_000), ["1"], "{query}");
    }
}

/// With librdkafka's partitioner, both partitions had keys in each task, where the slower one's records were late.
#[test]
fn a_partition_that_lags_makes_no_record_late_with_any_partitioner() {
    let partitioners: [fn(&[u8]) -> i32; 3] = [
        |key| highwater_client_machine::partition_of_key(key, 2) as i32,
        |key| (crc32fast::hash(key) % 2).cast_signed(),
        |key| i32::from(key[4] % 2),
    ];
    for partitioner in partitioners {
        let mut writes = Vec::new();
        for key in (0..10).map(|number| format!("card{number}")) {
            let partition = partitioner(key.as_bytes());
            for time in (0..20_000).step_by(1000) {
                let timestamp = time - 20_000 * i64::from(partition);
                writes.push(Write { key: key.clone(), timestamp, ..Write::at(time, "S", partition, "a") });
            }
        }
        assert_all(&Live::rows(&final_counts("s", "", "k"), writes, 20_000), "2");
    }
}

#[test]
fn a_key_in_two_partitions_is_one_group() {
    assert_all(&Live::rows(&final_counts("s", "", "k"), steady("S", 2), 30_000), "8");
}
