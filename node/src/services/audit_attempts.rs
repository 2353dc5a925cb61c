//! Lets the attempts of Connect and SQL expire, which this node holds in case they crash during a change.
//!
//! A service that cannot reach this node ends its attempt at another, which notes that in the audit topic. So an
//! attempt ages only while the topic can be read, and has no such note.

use std::rc::Rc;

use highwater_audit::{Filter, Journal, Outcome, Record};
use highwater_audit_shared::SharedJournal;
use highwater_client_machine::{Client, Event, Operation, OutOfRange, Position, TopicPartition};
use highwater_client_session::Session;
use highwater_core::ids::PartitionIndex;
use highwater_core::time::WallMs;
use highwater_rest::Host as _;
use highwater_rest::reading::client_config;
use highwater_security::acl::reserved::AUDIT_TOPIC;
use tokio::time::{sleep, timeout};

use super::rest::ProxyHost;

/// Looks for the ends of the held attempts once in each period.
pub(super) async fn keep_aging(host: Rc<ProxyHost>, journal: SharedJournal) {
    loop {
        sleep(Journal::PERIOD).await;
        let Some(since_ms) = journal.lock().oldest_attempt_ms() else { continue };
        if host.image().topic(AUDIT_TOPIC).is_none() || read_ends(&host, since_ms, &journal).await {
            journal.age_attempts();
        }
    }
}

/// Ends the attempts that the topic names. Returns whether it has been read to its end.
async fn read_ends(host: &Rc<ProxyHost>, since_ms: i64, journal: &SharedJournal) -> bool {
    let mut config = client_config(&**host);
    config.client_id = "audit".to_owned();
    config.consumer.out_of_range = OutOfRange::Earliest;
    config.consumer.fetch_sessions = false;

    let partition = TopicPartition::new(AUDIT_TOPIC, PartitionIndex(Outcome::Succeeded.partition()));
    let start_ms = Filter { since_ms: Some(since_ms), ..Filter::default() }.appended_since_ms().unwrap_or(0);
    let mut session = Session::new(host.clone(), Client::new(&config), host.transport());
    session.submit([Operation::Assign { partition, from: Position::Timestamp(WallMs(start_ms)) }]);

    loop {
        let stored = match timeout(Journal::PERIOD, session.next()).await {
            Ok(Event::Fetched { records, .. }) => records,
            Ok(Event::ReachedEnd { .. }) => return true,
            Ok(_) | Err(_) => return false,
        };

        let records = stored.iter().filter_map(|stored| Record::from_json(stored.value.as_deref()?).ok());
        for id in records.filter_map(|record| record.ended_attempt) {
            journal.lock().end_attempt(id);
        }
    }
}
