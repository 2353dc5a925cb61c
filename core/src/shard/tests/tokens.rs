//! Delegation tokens.

use highwater_security::acl::{Operation, Resource, ResourceType};
use highwater_security::sasl::Login;
use highwater_wire::create_delegation_token::TokenPrincipal;
use highwater_wire::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    ExpireDelegationTokenRequest, RenewDelegationTokenRequest,
};

use super::secured::{SCRAM, login};
use super::*;

/// A token of `alice`, who may read `t`. It lives for a second unless `bob` or she renews it, and for three at most.
fn world_with_a_token() -> (World, CreateDelegationTokenResponse) {
    let mut world = World::secured(&[("delegation.token.expiry.time.ms", "1000")]);
    world.allow(&[(Operation::Read, Resource::topic("t"))]);
    let renewers = vec![TokenPrincipal { principal_type: "User".into(), principal_name: "bob".into() }];
    let request = CreateDelegationTokenRequest {
        renewers,
        max_lifetime_ms: 3000,
        requester: "root".into(),
        ..Default::default()
    };
    let token = ask!(world, CreateDelegationToken, request, 3);
    assert_eq!((token.error_code, token.principal_name.as_str()), (0, "alice"), "a client cannot say who asks");
    (world, token)
}

fn lets_in(world: &mut World, token: &CreateDelegationTokenResponse) -> bool {
    world.connect(1, None);
    world.log_in(&Login::of_token(SCRAM, &token.token_id, &token.hmac)).is_some()
}

#[test]
fn a_token_has_its_owners_permissions_but_cannot_create_tokens() {
    let (mut world, token) = world_with_a_token();
    assert!(lets_in(&mut world, &token));
    assert_eq!(world.visible_topics(), ["t"]);
    let again = ask!(world, CreateDelegationToken, CreateDelegationTokenRequest::default(), 1);
    assert_eq!(again.error_code, ErrorCode::DelegationTokenRequestNotAllowed.code());
}

#[test]
fn a_token_lives_while_it_is_renewed_and_no_longer_than_it_may() {
    let (mut world, token) = world_with_a_token();
    for (step_ms, expires_ms) in [(900, 1900), (900, 2800), (900, 3000)] {
        world.now.wall.0 += step_ms;
        world.be("bob");
        let renewed = ask!(
            world,
            RenewDelegationToken,
            RenewDelegationTokenRequest { hmac: token.hmac.clone(), ..Default::default() },
            2
        );
        assert_eq!(renewed.expiry_timestamp_ms - token.issue_timestamp_ms, expires_ms);
        assert!(lets_in(&mut world, &token));
    }
    world.now.wall.0 += 300;
    assert!(!lets_in(&mut world, &token));
}

#[test]
fn only_those_who_have_to_do_with_a_token_see_and_end_it() {
    let (mut world, token) = world_with_a_token();
    let end =
        ExpireDelegationTokenRequest { hmac: token.hmac.clone(), expiry_time_period_ms: -1, requester: "alice".into() };
    for (user, seen, code) in [("eve", 0, ErrorCode::DelegationTokenOwnerMismatch), ("bob", 1, ErrorCode::None)] {
        assert!(lets_in(&mut world, &token));
        world.be(user);
        assert_eq!(
            ask!(world, DescribeDelegationToken, DescribeDelegationTokenRequest { owners: None }, 3).tokens.len(),
            seen
        );
        assert_eq!(ask!(world, ExpireDelegationToken, end.clone(), 2).error_code, code.code());
    }
    assert!(!lets_in(&mut world, &token));
}

#[test]
fn only_the_administrator_s_own_tokens_have_its_privilege() {
    let mut world = World::secured(&[]);
    world.add_administrator();
    world.connect(1, None);
    world.log_in(&login(SCRAM, "admin", "secret")).unwrap();
    let own = ask!(world, CreateDelegationToken, CreateDelegationTokenRequest::default(), 3);
    assert!(lets_in(&mut world, &own));
    assert_eq!(world.visible_topics(), ["t"]);

    world.allow(&[(Operation::CreateTokens, Resource { kind: ResourceType::User, name: "*" })]);
    let (owner_principal_type, owner_principal_name) = (Some("User".into()), Some("admin".into()));
    let request = CreateDelegationTokenRequest { owner_principal_type, owner_principal_name, ..Default::default() };
    let by_alice = ask!(world, CreateDelegationToken, request, 3);
    assert!(lets_in(&mut world, &by_alice));
    assert_eq!(world.visible_topics(), [""; 0]);

    world.be("admin");
    let created = ask!(world, CreateDelegationToken, CreateDelegationTokenRequest::default(), 3);
    let described = ask!(world, DescribeDelegationToken, DescribeDelegationTokenRequest { owners: None }, 3);
    let denied = ErrorCode::DelegationTokenRequestNotAllowed.code();
    assert_eq!((created.error_code, described.error_code, described.tokens.len()), (denied, denied, 0));
}
