//! The `SELECT` of each query of `sql-operators`.

use super::{AGGREGATE, SLOW_TRUE, column};
use crate::job::{Job, Operator};

pub(super) fn select(job: &Job, operator: Operator) -> String {
    let by = column(job.by);
    let size = format!("{} MILLISECONDS", job.size_ms);
    let grace = job.grace_clause("");
    let a = format!("a WHERE {SLOW_TRUE}");
    let by_time = format!("PARTITION BY {by} ORDER BY ROWTIME");
    let tumbling = format!("WINDOW TUMBLING (SIZE {size}, {grace}) WHERE {SLOW_TRUE} GROUP BY {by}");
    let windows = |source: &str| format!("(SELECT {by} AS g, WINDOWSTART AS w, {AGGREGATE} FROM {source} {tumbling})");

    match operator {
        Operator::Union => {
            format!("SELECT {by}, {AGGREGATE} FROM (SELECT * FROM a UNION ALL SELECT * FROM b) {tumbling} EMIT FINAL")
        }
        Operator::SelfJoin => {
            format!("SELECT x.{by}, x.n, y.n FROM a x JOIN a y WITHIN {size} {grace} ON x.{by} = y.{by}")
        }
        Operator::FirstRow => top("k, n", &format!("{by_time}, n {grace}"), &a, 1),
        Operator::Rows => {
            let sum = format!("SUM(n) OVER ({by_time}, n ROWS 3 PRECEDING {grace})");
            format!("SELECT k, {sum}, LAG(n, 2) OVER ({by_time}, n) FROM {a}")
        }
        Operator::Range => {
            let over = format!("OVER ({by_time} RANGE {size} PRECEDING {grace})");
            format!("SELECT k, COUNT(*) {over}, MAX(n % 7) {over} FROM {a}")
        }
        Operator::LastRow => top(&format!("{by}, n"), &format!("{by_time} DESC, n DESC"), &a, 1),
        Operator::TopOfStream => {
            top(&format!("{by}, place, n"), &format!("PARTITION BY {by} ORDER BY n % 7 DESC, n"), &a, 3)
        }
        Operator::TopOfTable => {
            top("p, place, n", "PARTITION BY p ORDER BY n % 7 DESC", "(SELECT k, n, n % 2 AS p FROM t)", 2)
        }
        Operator::TopOfWindows => top("w, place, amount", "PARTITION BY w ORDER BY total DESC", &windows("a"), 2),
        Operator::Extremes => "SELECT n % 2, MIN(n), MAX(n % 7) FROM t GROUP BY n % 2".to_owned(),
        Operator::JoinOfWindows => {
            let sides = format!("{} x JOIN {} y", windows("a"), windows("b"));
            format!("SELECT x.g, x.w, x.amount, y.amount FROM {sides} ON x.g = y.g AND x.w = y.w")
        }
        Operator::AggregateOfWindows => format!("SELECT g, COUNT(*), MIN(amount) FROM {} GROUP BY g", windows("a")),
    }
}

fn top(columns: &str, over: &str, source: &str, limit: usize) -> String {
    format!(
        "SELECT {columns} FROM (SELECT *, ROW_NUMBER() OVER ({over}) AS place FROM {source}) WHERE place <= {limit}"
    )
}
