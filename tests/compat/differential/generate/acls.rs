//! Access control lists. At a code that it does not know, Kafka closes the connection.

use highwater_wire::create_acls::{AclCreation, CreateAclsRequest};
use highwater_wire::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use highwater_wire::describe_acls::DescribeAclsRequest;

use super::Draw;

/// Codes for topics, literal names, reading and allowing.
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const READ: i8 = 3;
const ALLOW: i8 = 3;

impl Draw<'_> {
    pub(super) fn describe_acls(&mut self) -> DescribeAclsRequest {
        DescribeAclsRequest {
            resource_type_filter: TOPIC,
            resource_name_filter: Some(self.topic_name()).filter(|_| self.dice.once_in(2)),
            pattern_type_filter: LITERAL,
            operation: READ,
            permission_type: ALLOW,
            ..Default::default()
        }
    }

    pub(super) fn create_acls(&mut self) -> CreateAclsRequest {
        let creations = (0..self.dice.below(3)).map(|_| AclCreation {
            resource_type: TOPIC,
            resource_name: self.topic_name(),
            resource_pattern_type: LITERAL,
            principal: "User:a".to_owned(),
            host: "*".to_owned(),
            operation: READ,
            permission_type: ALLOW,
        });
        CreateAclsRequest { creations: creations.collect() }
    }

    pub(super) fn delete_acls(&mut self) -> DeleteAclsRequest {
        let filters = (0..self.dice.below(3)).map(|_| DeleteAclsFilter {
            resource_type_filter: TOPIC,
            resource_name_filter: Some(self.topic_name()),
            pattern_type_filter: LITERAL,
            operation: READ,
            permission_type: ALLOW,
            ..Default::default()
        });
        DeleteAclsRequest { filters: filters.collect() }
    }
}
