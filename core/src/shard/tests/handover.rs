//! A connection that is handed over between gateways. One gateway plays both parts.

use highwater_security::acl::{Operation, Resource};
use highwater_security::sasl::Hash;
use highwater_wire::alter_user_scram_credentials::ScramCredentialDeletion;
use highwater_wire::{AlterUserScramCredentialsRequest, SaslHandshakeRequest};

use super::secured::{SCRAM, login};
use super::*;
use crate::outbox::ReleasedConnection;

impl World {
    /// The client has authenticated as `alice`, who may write to `t`.
    fn with_producer(settings: &[(&str, &str)]) -> Self {
        let mut world = Self::secured(settings);
        world.add_user("alice");
        world.allow(&[(Operation::Write, Resource::topic("t"))]);
        world.connect(1, None);
        world.log_in(&login(SCRAM, "alice", "secret"));
        world
    }

    fn release_client(&mut self) -> Option<Box<dyn ReleasedConnection>> {
        self.handle(Input::Connection(CLIENT, ConnectionInput::Release));
        self.out.released.pop().unwrap().1
    }

    fn adopt_client(&mut self, released: Box<dyn ReleasedConnection>) {
        self.handle(Input::Connection(CLIENT, ConnectionInput::Closed));
        self.handle(Input::Connection(CLIENT, ConnectionInput::Adopt(released)));
    }
}

#[test]
fn a_connection_keeps_its_principal_and_the_expiry_of_its_session() {
    let mut world = World::with_producer(&[("connections.max.reauth.ms", "5000")]);
    let released = world.release_client().unwrap();
    world.adopt_client(released);
    world.append(0, &["a"]);

    world.advance(Duration::from_secs(6));
    world.send(produce(-1, "t", 0, batch(&["b"])), 12);
    assert!(world.closed().unwrap().contains("expired"));
}

#[test]
fn a_connection_stays_until_its_requests_are_answered() {
    let mut world = World::new();
    world.send(produce(-1, "t", 0, batch(&["a"])), 12);
    assert!(world.release_client().is_none());

    world.sync_all();
    assert!(world.release_client().is_some());
}

#[test]
fn a_connection_stays_while_it_reauthenticates() {
    let mut world = World::with_producer(&[]);
    world.send(SaslHandshakeRequest { mechanism: SCRAM.to_string() }, 1);
    assert!(world.release_client().is_none());
}

#[test]
fn a_consumer_stays_with_its_fetch_session() {
    let mut world = World::new();
    ask!(world, Fetch, FetchRequest::default(), 12);
    assert!(world.release_client().is_none());
}

#[test]
fn a_connection_whose_user_was_deleted_on_the_way_is_closed() {
    let mut world = World::with_producer(&[]);
    let released = world.release_client().unwrap();

    world.be("root");
    let deletions = vec![ScramCredentialDeletion { name: "alice".to_owned(), mechanism: Hash::Sha256.code() }];
    ask!(world, AlterUserScramCredentials, AlterUserScramCredentialsRequest { deletions, ..Default::default() }, 0);

    world.adopt_client(released);
    assert!(world.closed().unwrap().contains("was deleted"));
}
