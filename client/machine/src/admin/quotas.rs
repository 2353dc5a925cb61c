//! Reads and changes client quotas. Any broker handles these requests.

use highwater_wire::alter_client_quotas::{AlterClientQuotasRequest, OpData, QuotaChange};
use highwater_wire::describe_client_quotas::{DescribeClientQuotasRequest, EntityData};

/// Lists all quotas.
pub fn list() -> DescribeClientQuotasRequest {
    DescribeClientQuotasRequest::default()
}

/// Changes the quotas of an entity. Each of its parts has a type, such as `user`, and a name or `None` for the default.
pub fn alter(entity: impl IntoIterator<Item = (String, Option<String>)>, ops: Vec<OpData>) -> AlterClientQuotasRequest {
    let entity = entity.into_iter().map(|(entity_type, entity_name)| EntityData { entity_type, entity_name }).collect();
    AlterClientQuotasRequest { entries: vec![QuotaChange { entity, ops }], validate_only: false }
}
