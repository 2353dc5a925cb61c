//! `/metrics`: this server's persistent queries in Prometheus's text format.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use highwater_http::Response;
use highwater_http::prometheus::{Family, Kind};
use highwater_sql_engine::{Counts, Permission, Platform as _, QueryState, QueryStatus, Result};

use super::error;
use super::status::statuses;
use crate::brokers::Brokers;
use crate::server::Server;

/// A name after `highwater_sql_query_`, its meaning, and its value.
type Metric = (&'static str, &'static str, Samples);

/// The values of a metric for one query.
#[derive(Clone, Copy)]
pub(crate) enum Samples {
    One(fn(&QueryStatus) -> u64),
    ByReason(fn(&Counts) -> BTreeMap<String, u64>),
}

pub(crate) const METRICS: [Metric; 9] = [
    (
        "failed",
        "1 if the query has failed on this server, and has not recovered.",
        Samples::One(|status| matches!(status.state, QueryState::Failed(_)).into()),
    ),
    (
        "stopped",
        "1 if that failure is a record, before which it waits for a statement.",
        Samples::One(|status| status.culprit.is_some().into()),
    ),
    (
        "stalled",
        "1 if a task on this server makes no progress.",
        Samples::One(|status| status.stalled.is_some().into()),
    ),
    (
        "suspended",
        "1 if the query is paused because its owner lacks a permission, or cannot be checked.",
        Samples::One(|status| status.suspended.is_some().into()),
    ),
    ("tasks", "The tasks that this server runs.", Samples::One(|status| status.tasks.len() as u64)),
    ("lag_records", "The offsets that these have yet to process.", Samples::One(|status| status.lag)),
    (
        "written_records_total",
        "The records that they have written, also in aborted transactions.",
        Samples::One(|status| status.counts.written()),
    ),
    (
        "dropped_records_total",
        "The records that they have ever dropped, by the label `reason`.",
        Samples::ByReason(Counts::dropped_by_reason),
    ),
    (
        "errors_total",
        "Unreadable records, and expressions that have failed.",
        Samples::One(|status| status.counts.errors()),
    ),
];

pub(super) fn scrape(server: &Server, caller: &Brokers) -> Response {
    let statuses = match monitored(server, caller) {
        Ok(statuses) => statuses,
        Err(why) => return error(503, &why.message),
    };

    let mut text = String::new();
    for (name, help, samples) in METRICS {
        let name = format!("highwater_sql_query_{name}");
        let mut family = Family::begin(&mut text, &name, Kind::by_suffix(&name), help);

        for (id, status) in &statuses {
            match samples {
                Samples::One(value) => family.sample(&[("query", id)], value(status)),
                Samples::ByReason(counts) => {
                    for (reason, count) in counts(&status.counts) {
                        family.sample(&[("query", id), ("reason", &reason)], count);
                    }
                }
            }
        }
    }

    let help = "1 if the command topic does not keep the catalog.";
    let mut degraded = Family::begin(&mut text, "highwater_sql_degraded", Kind::Gauge, help);
    degraded.sample(&[], u8::from(server.workers.is_degraded()));

    let help = "1 if the server cannot ask the brokers for the permissions of owners.";
    let mut unchecked = Family::begin(&mut text, "highwater_sql_owners_unchecked", Kind::Gauge, help);
    unchecked.sample(&[], u8::from(server.workers.are_owners_unchecked()));

    let help = "The audit records that have not reached the brokers.";
    let mut dropped = Family::begin(&mut text, "highwater_sql_audit_records_dropped_total", Kind::Counter, help);
    dropped.sample(&[], server.audit.dropped());

    Response::new(200, "text/plain; version=0.0.4", text)
}

/// The queries whose series the caller gets, by their labels.
fn monitored(server: &Server, caller: &Brokers) -> Result<Vec<(String, QueryStatus)>> {
    let catalog = caller.catalog();
    let mut all = statuses(server, &catalog);
    let Some(authority) = caller.authority() else { return Ok(all) };
    if !authority.granted([Permission::Monitor].into())?.is_empty() {
        return Ok(all);
    }

    // Scraping needed no ACL before there were owners. Such a user's alerts must still fire, but it learns no name.
    let visible = catalog.visible(caller)?.queries;
    let only_scrapes = visible.values().all(|query| query.owner.is_none()) && caller.topics(None)?.is_empty();
    all.retain(|(id, _)| only_scrapes || visible.contains_key(id));
    for (id, _) in all.iter_mut().filter(|(id, _)| !visible.contains_key(id)) {
        *id = format!("HIDDEN_{:016x}", BuildHasherDefault::<DefaultHasher>::new().hash_one(&*id));
    }
    Ok(all)
}
