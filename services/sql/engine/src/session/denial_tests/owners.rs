//! Bob's statements about what belongs to Alice, or to nobody.

use std::collections::BTreeSet;

use highwater_sql_syntax::{Result, Type, split};
use highwater_streams_engine::RawRecord;

use super::Guarded;
use crate::fixture::Rows;
use crate::session::authorizer::{NAMES_MAX, QUERIES_MAX};
use crate::{
    Authority, Change, NewTopic, Outcome, Owner, Permission, PersistentQuery, Platform as _, QueryState, Session,
    Settings, Source,
};

const QUERY: &str = "CSAS_COPY_4";
const REPLACE: &str = "CREATE OR REPLACE STREAM copy WITH (VALUE_FORMAT='JSON') AS SELECT * FROM s";

#[test]
fn a_statement_about_the_work_of_another_needs_each_of_its_permissions() {
    for (text, needs) in [
        ("DESCRIBE s", "Describe S"),
        ("DESCRIBE s", "View S"),
        ("EXPLAIN CSAS_COPY_4", "Describe S, Describe COPY"),
        ("TERMINATE CSAS_COPY_4", "Write COPY"),
        ("TERMINATE CSAS_COPY_4", "View COPY, Manage COPY"),
        ("TERMINATE ALL", "Administer"),
        ("RESUME CSAS_COPY_4", "Read S, Write COPY, alice Read S, alice Write COPY"),
        (REPLACE, "Describe S, Read S, Read COPY, Write COPY, alice Read S, alice Write COPY"),
        ("ALTER STREAM spare ADD m INT", "Describe SPARE, Read SPARE, Manage SPARE, alice Read SPARE"),
        ("DROP STREAM spare", "Describe SPARE, Read SPARE, Write SPARE"),
        ("DROP TABLE t DELETE TOPIC", "Administer, Delete T"),
        ("DROP TYPE money", "Manage MONEY"),
        ("ALTER STREAM copy OWNER TO 'carol'", "Administer, carol Read S, carol Write COPY"),
    ] {
        let needs: BTreeSet<_> = needs.split(", ").collect();
        assert_eq!(given_to_alice(bob(needs.clone())).execute(text), Ok(()), "{text}");

        for missing in &needs {
            let platform = given_to_alice(bob(&needs - &BTreeSet::from([*missing])));
            assert!(platform.execute(text).is_err(), "{text} needs {missing}");
            assert!(platform.guard.effects.lock().unwrap().is_empty(), "{text} without {missing} has an effect");
        }
    }
}

#[test]
fn what_has_no_owner_needs_only_its_topics() {
    let platform = bob(["Read S", "Read SPARE", "Read COPY", "Write COPY"].into());
    for text in ["DESCRIBE hidden", "DROP STREAM spare", "DROP TYPE money", REPLACE] {
        assert_eq!(platform.execute(text), Ok(()), "{text}");
    }
    assert_eq!(platform.catalog().queries[QUERY].owner, Some(user("bob")));
}

#[test]
fn a_replacement_by_an_older_server_keeps_the_owner() {
    let platform = given_to_alice(bob(BTreeSet::new()));
    let query = PersistentQuery { owner: None, ..PersistentQuery::clone(&platform.catalog().queries[QUERY]) };
    platform.sandbox.submit(0, vec![Change::PutQuery(query)]).unwrap();

    assert_eq!(platform.catalog().queries[QUERY].owner, Some(user("alice")));
}

#[test]
fn only_the_user_who_has_filled_the_catalog_is_stopped() {
    for filler in ["alice", "bob"] {
        let platform = bob(["Read S", "Write COPY"].into());
        let query = PersistentQuery::clone(&platform.catalog().queries[QUERY]);

        let mut changes = Vec::new();
        for number in 0..QUERIES_MAX {
            let id = format!("Q{number}");
            changes.push(Change::PutQuery(PersistentQuery { id, owner: Some(user(filler)), ..query.clone() }));
        }
        for number in 0..NAMES_MAX {
            changes.push(Change::PutType(format!("T{number}"), Type::Int));
            changes.push(Change::OwnType(format!("T{number}"), user(filler)));
        }
        platform.sandbox.submit(0, changes).unwrap();

        for text in ["INSERT INTO copy SELECT * FROM s", "CREATE TYPE another AS INT"] {
            let is_share_used_up = platform.execute(text).map_err(|error| error.message.contains("its share"));
            assert_eq!(is_share_used_up, if filler == "bob" { Err(true) } else { Ok(()) }, "{text}");
        }
    }
}

/// Regression: whoever could read a query's new source saw the records of its former one.
#[test]
fn a_dead_letter_needs_the_permission_for_the_topic_of_its_record() {
    for (more, expected) in [("Read SPARE", 2), ("Read HIDDEN", 3)] {
        let topic = "CSAS_COPY_4-dead-letters";
        let platform = bob(["Read S", "Read COPY", "Read CSAS_COPY_4-dead-letters", more].into());
        let new = NewTopic { name: topic.to_owned(), partitions: 1, replicas: None, configs: Vec::new() };
        platform.sandbox.create_topic(&new).unwrap();
        for source in ["S", "HIDDEN", "CSAS_COPY_4-rows-repartition"] {
            let headers = vec![("__streams.errors.topic".to_owned(), Some(source.into()))];
            platform.sandbox.produce(topic, vec![(0, RawRecord { headers, ..RawRecord::default() })]).unwrap();
        }

        let mut printed = Rows::default();
        let text = format!("PRINT '{topic}' FROM BEGINNING");
        Session::new(Settings::default()).execute(&platform, split(&text).unwrap()[0], &[], &mut printed).unwrap();
        assert_eq!(printed.rows.len(), expected, "{more}");
    }
}

/// Regression: the error about a rejected dead letter has no culprit, and showed its record's value to all.
#[test]
fn the_cause_of_any_failure_needs_the_permission_for_the_sources() {
    for (permission, is_shown) in [("Read S", true), ("Read COPY", false)] {
        let state = Some(QueryState::Failed("'secret' is no INT; its dead letter cannot be written".to_owned()));
        let platform = Guarded { state, ..bob([permission].into()) };
        for text in ["SHOW QUERIES", "EXPLAIN CSAS_COPY_4", "DESCRIBE copy"] {
            let piece = split(text).unwrap()[0];
            let outcome = Session::new(Settings::default()).execute(&platform, piece, &[], &mut Rows::default());
            let Ok(Outcome::Entity(entity)) = outcome else { panic!("{text} has no response") };
            assert_eq!(entity.0.to_string().contains("secret"), is_shown, "{text}");
        }
    }
}

fn user(name: &str) -> Owner {
    Owner { name: name.to_owned(), is_first_administrator: false }
}

fn bob(permissions: BTreeSet<&'static str>) -> Guarded {
    Guarded { caller: Some(user("bob")), ..Guarded::new(permissions) }
}

fn given_to_alice(platform: Guarded) -> Guarded {
    let mut changes = vec![Change::OwnType("MONEY".to_owned(), user("alice"))];
    for source in platform.catalog().sources.values() {
        changes.push(Change::PutSource(Source { owner: Some(user("alice")), ..Source::clone(source) }));
    }
    for query in platform.catalog().queries.values() {
        changes.push(Change::PutQuery(PersistentQuery { owner: Some(user("alice")), ..PersistentQuery::clone(query) }));
    }

    platform.sandbox.submit(0, changes).unwrap();
    platform
}

fn name_of(permission: &Permission) -> String {
    match permission {
        Permission::Topic(access, topic) => format!("{access:?} {topic}"),
        Permission::View(name) => format!("View {name}"),
        Permission::Manage(name) => format!("Manage {name}"),
        Permission::Administer | Permission::Monitor => format!("{permission:?}"),
    }
}

/// No permission implies another here.
impl Authority for Guarded {
    fn caller(&self) -> Owner {
        self.caller.clone().unwrap()
    }

    fn granted(&self, mut wanted: BTreeSet<Permission>) -> Result<BTreeSet<Permission>> {
        wanted.retain(|permission| self.guard.permissions.contains(name_of(permission).as_str()));
        Ok(wanted)
    }

    fn granted_to(&self, user: &Owner, mut wanted: BTreeSet<Permission>) -> Result<BTreeSet<Permission>> {
        wanted.retain(|permission| self.guard.require(&user.name, &name_of(permission)).is_ok());
        Ok(wanted)
    }

    fn topics_named(&self, _: &str, _: std::time::Duration) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    fn may_describe(&self, topic: &str) -> Result<bool> {
        Ok(self.guard.require("Describe", topic).is_ok())
    }
}
