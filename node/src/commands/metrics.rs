//! `metrics`: output generated from the table of metrics.

use std::io::{self, Write as _};

use highwater_cli::error::CliError;
use highwater_http::prometheus::Kind;
use serde_json::{Value, json};

use crate::metrics::table::{METRICS, Metric};

/// Panels of the dashboard in one row, and the size of each in Grafana's units.
const COLUMNS: usize = 3;
const PANEL_SIZE: usize = 8;

/// The subcommands of `metrics`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Print every metric with its description, as a Markdown table.
    List,
    /// Print a Grafana dashboard as JSON.
    Dashboard,
    /// Print a Prometheus rule file with alerts.
    Alerts,
}

/// Runs the subcommand.
pub fn run(command: &Command) -> Result<(), CliError> {
    let text = match command {
        Command::List => list(),
        Command::Dashboard => format!("{:#}\n", dashboard()),
        // JSON is YAML too.
        Command::Alerts => format!("{:#}\n", alerts()),
    };
    Ok(io::stdout().write_all(text.as_bytes())?)
}

fn list() -> String {
    let row = |Metric { name, kind, labels, help, .. }: &Metric| {
        format!("| `{name}` | {} | {} | {help} |\n", kind.name(), labels.join(", "))
    };
    "| metric | type | labels | description |\n|---|---|---|---|\n".to_owned()
        + &METRICS.iter().map(row).collect::<String>()
}

fn alerts() -> Value {
    let rule = |metric: &Metric| {
        let alert = metric.alert.as_ref()?;
        let expr = alert.condition.replace('$', metric.name);
        let annotations = json!({ "summary": alert.summary });
        Some(json!({ "alert": alert.name, "expr": expr, "for": alert.lasting, "annotations": annotations }))
    };
    json!({ "groups": [{ "name": "highwater", "rules": METRICS.iter().filter_map(rule).collect::<Vec<_>>() }] })
}

fn dashboard() -> Value {
    let panels: Vec<_> = METRICS.iter().filter(|metric| !metric.is_by_partition()).enumerate().map(panel).collect();
    json!({
        "title": "Highwater",
        "uid": "highwater",
        "schemaVersion": 39,
        "time": { "from": "now-1h", "to": "now" },
        "templating": { "list": [{ "name": "source", "type": "datasource", "query": "prometheus" }] },
        "panels": panels,
    })
}

fn panel((place, metric): (usize, &Metric)) -> Value {
    let labels = if metric.labels.is_empty() { &["instance"] } else { metric.labels };
    let (name, by) = (metric.name, labels.join(", "));
    let (expr, shown) = match metric.kind {
        Kind::Gauge => (format!("sum by ({by}) ({name})"), ""),
        Kind::Counter => (format!("sum by ({by}) (rate({name}[1m]))"), ", per second"),
        Kind::Histogram => (format!("histogram_quantile(0.99, sum by (le, {by}) (rate({name}_bucket[1m])))"), ", p99"),
    };
    let legend: Vec<_> = labels.iter().map(|label| format!("{{{{{label}}}}}")).collect();
    let units = [("seconds", "s"), ("bytes", "bytes")];
    let unit = units.into_iter().find(|(word, _)| name.contains(word)).map_or("short", |(_, unit)| unit);
    json!({
        "id": place + 1,
        "type": "timeseries",
        "title": format!("{name}{shown}"),
        "description": metric.help,
        "datasource": { "type": "prometheus", "uid": "${source}" },
        "gridPos": { "x": place % COLUMNS * PANEL_SIZE, "y": place / COLUMNS * PANEL_SIZE, "w": PANEL_SIZE, "h": PANEL_SIZE },
        "fieldConfig": { "defaults": { "unit": unit } },
        "targets": [{ "refId": "A", "expr": expr, "legendFormat": legend.join(" ") }],
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_alert_says_what_is_wrong_and_covers_every_series_of_its_metric() {
        let alerts = super::alerts();
        for rule in alerts["groups"][0]["rules"].as_array().unwrap() {
            assert!(rule["annotations"]["summary"].as_str().unwrap().contains("{{ $"), "no place or value: {rule}");
            assert!(!rule["expr"].as_str().unwrap().contains("{of="), "one kind of sync only: {rule}");
        }
    }

    #[test]
    fn the_manual_has_every_metric() {
        let manual = include_str!("../../../docs/metrics.md");
        assert!(
            manual.contains(&super::list()),
            "docs/metrics.md is out of date; `highwater metrics list` prints its table"
        );
    }
}
