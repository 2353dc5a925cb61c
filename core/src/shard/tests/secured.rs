//! A broker with users and ACLs, for the tests of authentication, authorization, tokens and quotas.
//!
//! Listener 0 is `SSL`, where a client is who its certificate says; listener 1 has SASL. `root` is a super user.

use highwater_security::acl::{Operation, Permission, Resource};
use highwater_security::sasl::{Credential, Hash, Login, Mechanism};
use highwater_wire::alter_user_scram_credentials::ScramCredentialUpsertion;
use highwater_wire::create_acls::AclCreation;
use highwater_wire::{
    AlterUserScramCredentialsRequest, CreateAclsRequest, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest,
};

use super::*;
use crate::config::AUTHORIZER;
use crate::event::AccessEvent;
use crate::metadata::record::CredentialRecord;

pub const SCRAM: Mechanism = Mechanism::Scram(Hash::Sha256);

impl World {
    /// With the topic `t` of two partitions, and `root` as the client.
    pub(super) fn secured(more: &[(&str, &str)]) -> Self {
        let pairs = [
            ("listeners", "SSL://127.0.0.1:1,SASL_PLAINTEXT://127.0.0.1:2"),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
            ("ssl.principal.mapping.rules", "RULE:CN=(.*)/$1/"),
            ("authorizer.class.name", AUTHORIZER),
            ("super.users", "User:root"),
            ("delegation.token.secret.key", "key"),
            ("offsets.topic.num.partitions", "1"),
            ("transaction.state.log.num.partitions", "1"),
        ];
        let mut world = Self::with(MemoryDisk::new(), &[&pairs, more].concat());
        world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
        world.start();
        world.be("root");
        world.create_topic("t", 2);
        world
    }

    /// Goes on with another connection.
    pub(super) fn connect(&mut self, listener: usize, certificate: Option<&str>) {
        self.handle(Input::Connection(CLIENT, ConnectionInput::Closed));
        self.asked.clear();
        self.flow.clear();
        let (peer, certificate) = (Ipv4Addr::LOCALHOST.into(), certificate.map(str::to_owned));
        self.handle(Input::Connection(CLIENT, ConnectionInput::Opened { listener, peer, certificate }));
    }

    /// Goes on as another user.
    pub(super) fn be(&mut self, user: &str) {
        self.connect(0, Some(&format!("CN={user}")));
    }

    /// Allows `alice` some things, and goes on as her.
    pub(super) fn allow(&mut self, rules: &[(Operation, Resource<'_>)]) {
        let creations = rules.iter().map(|(operation, resource)| AclCreation {
            resource_type: resource.kind.code(),
            resource_name: resource.name.to_owned(),
            principal: "User:alice".to_owned(),
            host: "*".to_owned(),
            operation: operation.code(),
            permission_type: Permission::Allow.code(),
            ..Default::default()
        });
        self.be("root");
        let response = ask!(self, CreateAcls, CreateAclsRequest { creations: creations.collect() }, 3);
        assert!(response.results.iter().all(|result| result.error_code == 0), "{response:?}");
        self.be("alice");
    }

    /// Gives a user the password `secret`.
    pub(super) fn add_user(&mut self, name: &str) {
        self.set_password(name, &[Hash::Sha256], "secret");
    }

    /// Makes `admin`, with the password `secret`, the user that the cluster was bootstrapped with.
    pub(super) fn add_administrator(&mut self) {
        let credential = Credential::of_password(Hash::Sha256, &"secret".into(), b"salt".to_vec());
        let record = crate::metadata::record::Record::Credential(CredentialRecord::new("admin", &credential, true));
        self.controller.apply(Offset(self.next_offset), &record);
        self.next_offset += 1;
        self.publish();
    }

    /// Sets some of a user's credentials in one request.
    pub(super) fn set_password(&mut self, name: &str, hashes: &[Hash], password: &str) {
        let upsertions = hashes.iter().map(|hash| ScramCredentialUpsertion {
            name: name.to_owned(),
            mechanism: hash.code(),
            iterations: 4096,
            salt: "salt".into(),
            salted_password: hash.salted(password.as_bytes(), b"salt", 4096).into(),
        });
        self.be("root");
        let request = AlterUserScramCredentialsRequest { upsertions: upsertions.collect(), ..Default::default() };
        assert_eq!(ask!(self, AlterUserScramCredentials, request, 0).results[0].error_code, 0);
    }

    /// Authenticates on the current connection, and returns the last response if it has arrived.
    pub(super) fn log_in(&mut self, login: &Login) -> Option<SaslAuthenticateResponse> {
        let handshake = ask!(self, SaslHandshake, SaslHandshakeRequest { mechanism: login.mechanism.to_string() }, 1);
        assert_eq!(handshake.error_code, 0);
        let (mut attempt, mut message) = login.begin("nonce".to_owned());
        loop {
            self.send(SaslAuthenticateRequest { auth_bytes: message.into() }, 2);
            let AnyResponse::SaslAuthenticate(answer) = self.answers.pop()? else { panic!("another answer") };
            let Some(next) = attempt.step(&answer.auth_bytes).unwrap() else { return Some(answer) };
            (attempt, message) = next;
        }
    }

    /// Why the connection was closed, if it was.
    pub(super) fn closed(&self) -> Option<String> {
        self.flow.iter().find_map(|flow| if let Flow::Close(reason) = flow { Some(reason.to_string()) } else { None })
    }

    /// What the operator was told since the last look.
    pub(super) fn access_events(&mut self) -> Vec<AccessEvent> {
        self.events
            .drain(..)
            .filter_map(|event| if let Event::Access(event) = event { Some(event) } else { None })
            .collect()
    }

    /// The names of the topics that the client is shown.
    pub(super) fn visible_topics(&mut self) -> Vec<String> {
        let response = ask!(self, Metadata, MetadataRequest { topics: None, ..Default::default() }, 12);
        response.topics.into_iter().filter_map(|topic| topic.name).collect()
    }
}

pub fn login(mechanism: Mechanism, user: &str, secret: &str) -> Login {
    Login { mechanism, user: user.to_owned(), secret: secret.into(), is_token: false }
}
