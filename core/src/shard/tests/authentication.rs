//! Authentication.

use highwater_security::Secret;
use highwater_security::sasl::{BearerRules, Hash, Mechanism, SigningKeys, TokenError};
use highwater_wire::{ApiVersionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest};

use super::secured::{SCRAM, login};
use super::*;
use crate::event::AccessEvent;
use crate::limits::{LOGIN_REQUESTS_MAX, LOGIN_WAIT_MAX};

/// A new connection to the listener with SASL. `root` and `alice` have the password `secret`.
fn unauthenticated(more: &[(&str, &str)]) -> World {
    let mut world = World::secured(more);
    world.add_user("root");
    world.add_user("alice");
    world.connect(1, None);
    world
}

#[test]
fn a_connection_acts_as_the_user_that_it_has_logged_in_as() {
    let mut world = unauthenticated(&[]);
    for (mechanism, user, topics) in [(SCRAM, "root", 1), (Mechanism::Plain, "root", 1), (SCRAM, "alice", 0)] {
        world.connect(1, Some("CN=root"));
        assert_eq!(world.log_in(&login(mechanism, user, "secret")).unwrap().session_lifetime_ms, 0);
        assert_eq!((world.visible_topics().len(), &world.flow[..]), (topics, &[Flow::Authenticated][..]));
    }
}

#[test]
fn the_administrator_s_privilege_comes_with_its_password_and_not_with_its_name() {
    let mut world = unauthenticated(&[]);
    world.add_administrator();
    world.set_password("admin", &[Hash::Sha256], "changed");
    for mechanism in [SCRAM, Mechanism::Plain] {
        world.connect(1, None);
        world.log_in(&login(mechanism, "admin", "changed")).unwrap();
        assert_eq!(world.visible_topics(), ["t"]);
    }
    world.be("admin");
    assert_eq!(world.visible_topics(), [""; 0]);
}

/// `kafka-configs` changes one credential at a time, and the other keeps the old password.
#[test]
fn plain_takes_only_the_password_that_was_set_last() {
    let mut world = unauthenticated(&[]);
    let mut old = "secret";
    let (sha256, sha512) = (Hash::Sha256, Hash::Sha512);
    for (hashes, new) in [(&[sha512][..], "a"), (&[sha256], "b"), (&[sha512], "c"), (&[sha512, sha256], "d")] {
        world.set_password("alice", hashes, new);
        let accepted = [old, new].map(|password| {
            world.connect(1, None);
            world.log_in(&login(Mechanism::Plain, "alice", password)).is_some()
        });
        assert_eq!(accepted, [false, true], "{hashes:?}");
        old = new;
    }
}

#[test]
fn no_api_but_those_of_the_login_is_answered_before_it() {
    let mut world = unauthenticated(&[]);
    for &api in ApiKey::ALL.iter().filter(|api| !matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake)) {
        for version in api.versions() {
            world.connect(1, None);
            world.send(AnyRequest::sample(api, &mut highwater_wire::testing::Source::new(1, version)), version);
            assert!(world.answers.is_empty() && world.closed().is_some(), "{api} version {version}");
        }
    }
}

#[test]
fn a_failure_is_told_late_and_only_the_operator_hears_why() {
    let mut world = unauthenticated(&[("connection.failed.authentication.delay.ms", "500")]);
    let mut told = Vec::new();
    for (user, why) in [("alice", "the password of \"alice\" is wrong"), ("bob", "no credential")] {
        world.connect(1, None);
        assert!(world.log_in(&login(SCRAM, user, "guess")).is_none());
        world.advance(Duration::from_millis(499));
        assert!(world.answers.is_empty() && world.closed().is_none());
        world.advance(Duration::from_millis(1));
        told.extend(world.answers.pop());
        let Some(AccessEvent::AuthenticationFailed { reason, .. }) = world.access_events().pop() else {
            panic!("no event")
        };
        assert!(reason.to_string().contains(why) && world.closed().is_some(), "{reason}");
    }
    let [AnyResponse::SaslAuthenticate(first), AnyResponse::SaslAuthenticate(second)] = &told[..] else {
        panic!("{told:?}")
    };
    assert_eq!((first, first.error_code), (second, ErrorCode::SaslAuthenticationFailed.code()));
}

#[test]
fn a_wrong_password_is_logged_once_even_if_the_client_leaves_during_the_delay() {
    let mut world = unauthenticated(&[]);
    for mechanism in [SCRAM, Mechanism::Plain] {
        world.events.clear();
        assert!(world.log_in(&login(mechanism, "alice", "guess")).is_none());
        world.connect(1, None);
        world.advance(Duration::from_secs(1));

        let [AccessEvent::AuthenticationFailed { reason, .. }] = &world.access_events()[..] else {
            panic!("{mechanism}: not one failure")
        };
        assert!(reason.to_string().contains("the password of \"alice\" is wrong"), "{reason}");
    }
}

#[test]
fn a_rejected_token_is_reported_late_and_logged_once_even_if_the_client_leaves() {
    #[derive(Debug)]
    struct NoKey;
    impl SigningKeys for NoKey {
        fn check(&self, _: &Secret, _: &BearerRules, _: i64) -> Result<(String, i64), TokenError> {
            Err(TokenError::UnknownKey)
        }
    }
    let mut world = unauthenticated(&[
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:keys"),
        ("sasl.oauthbearer.expected.issuer", "issuer"),
        ("sasl.oauthbearer.expected.audience", "brokers"),
    ]);
    world.handle(Input::SigningKeys { listener: "SASL_PLAINTEXT".to_owned(), keys: Arc::new(NoKey) });
    world.events.clear();
    for acknowledges in [true, false] {
        assert!(world.log_in(&login(Mechanism::OAuthBearer, "", "token")).is_none());
        world.advance(Duration::from_millis(100));
        let Some(AnyResponse::SaslAuthenticate(challenge)) = world.answers.pop() else { panic!("no challenge") };
        assert_eq!((challenge.error_code, &challenge.auth_bytes[..]), (0, &br#"{"status":"invalid_token"}"#[..]));
        if acknowledges {
            world.send(SaslAuthenticateRequest { auth_bytes: vec![1].into() }, 2);
            world.advance(Duration::from_millis(100));
            assert!(world.answers.pop().is_some() && world.closed().is_some());
        }
        world.connect(1, None);
        assert!(matches!(world.access_events()[..], [AccessEvent::AuthenticationFailed { .. }]), "{acknowledges}");
    }
}

#[test]
fn nothing_gets_past_a_password_that_is_still_being_checked() {
    let mut world = unauthenticated(&[]);
    world.held_jobs = Some(Vec::new());
    assert!(world.log_in(&login(Mechanism::Plain, "root", "secret")).is_none());
    world.send(MetadataRequest::default(), 12);
    for (job, work) in world.held_jobs.take().unwrap() {
        world.handle(Input::JobDone { job, output: work.run().into() });
    }
    assert!(matches!(world.answers[..], [AnyResponse::SaslAuthenticate(_)]) && world.closed().is_some());
}

#[test]
fn passwords_are_checked_one_at_a_time_and_not_for_those_who_have_left() {
    let mut world = unauthenticated(&[]);
    world.held_jobs = Some(Vec::new());
    for _ in 0..3 {
        world.connect(1, None);
        assert!(world.log_in(&login(Mechanism::Plain, "root", "secret")).is_none());
    }
    let mut checked = 0;
    while let Some((job, work)) = world.held_jobs.as_mut().unwrap().pop() {
        assert!(world.held_jobs.as_ref().unwrap().is_empty());
        world.handle(Input::JobDone { job, output: work.run().into() });
        checked += 1;
    }
    assert_eq!((checked, &world.flow[..]), (2, &[Flow::Authenticated][..]));
}

#[test]
fn a_login_that_stops_halfway_or_goes_on_for_ever_is_given_up() {
    let mut world = unauthenticated(&[]);
    ask!(world, SaslHandshake, SaslHandshakeRequest { mechanism: SCRAM.to_string() }, 1);
    world.advance(LOGIN_WAIT_MAX);
    assert!(world.closed().unwrap().contains("did not authenticate"));
    world.connect(1, None);
    (0..=LOGIN_REQUESTS_MAX).for_each(|_| world.send(ApiVersionsRequest::default(), 0));
    assert_eq!((world.answers.len(), world.closed().is_some()), (LOGIN_REQUESTS_MAX.into(), true));
}

#[test]
fn a_mechanism_that_is_not_enabled_is_answered_with_those_that_are() {
    let mut world = unauthenticated(&[("listener.name.sasl_plaintext.sasl.enabled.mechanisms", "SCRAM-SHA-512")]);
    let answer = ask!(world, SaslHandshake, SaslHandshakeRequest { mechanism: "PLAIN".into() }, 1);
    assert_eq!(
        (answer.error_code, answer.mechanisms),
        (ErrorCode::UnsupportedSaslMechanism.code(), vec!["SCRAM-SHA-512".to_owned()])
    );
    assert!(world.closed().is_some());
}

#[test]
fn after_the_first_version_of_the_handshake_messages_come_and_go_bare() {
    let mut world = unauthenticated(&[]);
    ask!(world, SaslHandshake, SaslHandshakeRequest { mechanism: SCRAM.to_string() }, 0);
    let mut next = Some(login(SCRAM, "root", "secret").begin("nonce".into()));
    while let Some((attempt, message)) = next {
        world.shard.handle(
            world.now,
            Input::Connection(CLIENT, ConnectionInput::Frame(message.into(), None)),
            &mut world.out,
        );
        next = attempt.step(&collect(&world.out.replies.pop().unwrap().1.parts)[4..]).unwrap();
    }
    assert_eq!(world.visible_topics(), ["t"]);
}

#[test]
fn a_session_goes_on_only_if_the_same_user_logs_in_again() {
    let mut world = unauthenticated(&[("connections.max.reauth.ms", "1000")]);
    for _ in 0..3 {
        assert_eq!(world.log_in(&login(SCRAM, "root", "secret")).unwrap().session_lifetime_ms, 1000);
        world.advance(Duration::from_millis(999));
        assert_eq!(world.visible_topics(), ["t"]);
    }
    world.advance(Duration::from_millis(1));
    world.send(MetadataRequest::default(), 12);
    assert!(world.answers.is_empty() && world.closed().unwrap().contains("expired"));

    world.connect(1, None);
    world.log_in(&login(SCRAM, "alice", "secret")).unwrap();
    assert!(world.log_in(&login(SCRAM, "root", "secret")).is_none());
    world.advance(Duration::from_millis(100));
    assert!(world.closed().unwrap().contains("authenticated as User:alice and reauthenticated as User:root"));
}

#[test]
fn a_listener_without_sasl_has_no_login() {
    let mut world = World::secured(&[]);
    let state = ErrorCode::IllegalSaslState.code();
    assert_eq!(ask!(world, SaslHandshake, SaslHandshakeRequest { mechanism: "PLAIN".into() }, 1).error_code, state);
    assert_eq!(ask!(world, SaslAuthenticate, SaslAuthenticateRequest::default(), 2).error_code, state);
}

#[test]
fn a_certificate_that_no_rule_maps_does_not_get_in() {
    let mut world = World::secured(&[]);
    world.connect(0, Some("O=root"));
    assert!(world.closed().unwrap().contains("map the certificate \"O=root\" to no user name"));
}

#[test]
fn only_the_login_of_the_configuration_makes_a_node() {
    let mut world = unauthenticated(&[
        ("inter.broker.listener.name", "SASL_PLAINTEXT"),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256"),
        ("listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config", "m required username=node password=shared;"),
    ]);
    assert!(world.log_in(&login(SCRAM, "root", "secret")).is_none());
    world.connect(1, None);
    world.log_in(&login(SCRAM, "node", "shared")).unwrap();
    ask!(world, AllocateProducerIds, highwater_wire::AllocateProducerIdsRequest::default(), 0);
    assert!(!format!("{:?}", world.controller.image()).contains("shared"), "a panic could show the password");
}
