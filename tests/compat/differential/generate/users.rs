//! Users and quotas, of others than the client itself: it is never held back.

use highwater_wire::alter_client_quotas::{OpData, QuotaChange};
use highwater_wire::alter_user_scram_credentials::{ScramCredentialDeletion, ScramCredentialUpsertion};
use highwater_wire::describe_client_quotas::{ComponentData, EntityData};
use highwater_wire::describe_user_scram_credentials::UserName;
use highwater_wire::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, DescribeClientQuotasRequest,
    DescribeUserScramCredentialsRequest,
};

use super::Draw;

const USERS: [&str; 4] = ["u", "u", "a,b=c", ""];
const QUOTAS: [&str; 5] =
    ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "connection_creation_rate", "none"];

impl Draw<'_> {
    pub(super) fn alter_users(&mut self) -> AlterUserScramCredentialsRequest {
        let (name, mechanism) = (self.dice.pick(&USERS).to_owned(), self.dice.pick(&[1, 1, 2, 2, 0]));
        if self.dice.once_in(3) {
            return AlterUserScramCredentialsRequest {
                deletions: vec![ScramCredentialDeletion { name, mechanism }],
                ..Default::default()
            };
        }
        let iterations = self.dice.pick(&[4096, 4096, 16_384, 4095, 16_385]);
        let salted_password = vec![7; if mechanism == 1 { 32 } else { 64 }].into();
        let upsertion = ScramCredentialUpsertion { name, mechanism, iterations, salt: "salt".into(), salted_password };
        AlterUserScramCredentialsRequest {
            upsertions: vec![upsertion; self.dice.pick(&[1, 1, 1, 2])],
            ..Default::default()
        }
    }

    pub(super) fn describe_users(&mut self) -> DescribeUserScramCredentialsRequest {
        let users = (0..self.dice.below(3)).map(|_| UserName { name: self.dice.pick(&USERS).to_owned() }).collect();
        DescribeUserScramCredentialsRequest { users: Some(users).filter(|_| !self.dice.once_in(3)) }
    }

    pub(super) fn alter_quotas(&mut self) -> AlterClientQuotasRequest {
        let entity = (0..self.dice.pick(&[1, 1, 1, 0])).map(|_| self.entity_part()).collect();
        let op = OpData {
            key: self.dice.pick(&QUOTAS).to_owned(),
            value: self.dice.pick(&[1000.0, 1000.0, 0.5, 0.0]),
            remove: self.dice.once_in(4),
        };
        AlterClientQuotasRequest {
            entries: vec![QuotaChange { entity, ops: vec![op] }],
            validate_only: self.dice.once_in(5),
        }
    }

    pub(super) fn describe_quotas(&mut self) -> DescribeClientQuotasRequest {
        let components = (0..self.dice.below(3)).map(|_| {
            let (EntityData { entity_type, entity_name }, match_type) =
                (self.entity_part(), self.dice.pick(&[0, 1, 2]));
            ComponentData { entity_type, match_type, r#match: entity_name.filter(|_| match_type == 0) }
        });
        DescribeClientQuotasRequest { components: components.collect(), strict: self.dice.once_in(3) }
    }

    fn entity_part(&mut self) -> EntityData {
        let (kind, name) = self.dice.pick(&[("user", "u"), ("client-id", "c"), ("ip", "127.0.0.9")]);
        EntityData { entity_type: kind.to_owned(), entity_name: Some(name.to_owned()) }
    }
}
