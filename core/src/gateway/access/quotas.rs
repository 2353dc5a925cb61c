//! DescribeClientQuotas (KIP-546).

use std::collections::BTreeMap;

use highwater_security::acl::{Operation, Resource};
use highwater_wire::describe_client_quotas::{ComponentData, EntityData, EntryData, ValueData};
use highwater_wire::{DescribeClientQuotasRequest, DescribeClientQuotasResponse, ErrorCode};

use crate::controller::ApiError;
use crate::gateway::call::Context;
use crate::metadata::quota::Entity;

/// The kinds of matches: by name, the default, and either.
const NAMED: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

/// Handles DescribeClientQuotas.
pub(in crate::gateway) fn describe_quotas(
    context: &mut Context<'_>,
    request: &DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let entries = matching(context, request);
    let (error_code, error_message) = ApiError::on_wire(entries.as_ref().err());
    DescribeClientQuotasResponse { error_code, error_message, entries: entries.ok(), ..Default::default() }
}

fn matching(context: &mut Context<'_>, request: &DescribeClientQuotasRequest) -> Result<Vec<EntryData>, ApiError> {
    context.require(Operation::DescribeConfigs, Resource::CLUSTER)?;
    check(&request.components)?;

    let mut entities: BTreeMap<&Entity, Vec<ValueData>> = BTreeMap::new();
    for (entity, kind, value) in context.image.access().quotas() {
        entities.entry(entity).or_default().push(ValueData { key: kind.name().to_owned(), value });
    }
    let entries = entities.into_iter().map(|(entity, values)| {
        let parts = entity.parts().map(|(kind, entity_name)| EntityData { entity_type: kind.to_owned(), entity_name });
        EntryData { entity: parts.collect(), values }
    });

    let is_wanted = |entry: &EntryData| {
        let is_there = |wanted: &ComponentData| {
            let mut of_kind = entry.entity.iter().filter(|part| part.entity_type == wanted.entity_type);
            of_kind.any(|part| wanted.match_type == ANY || part.entity_name == wanted.r#match)
        };
        request.components.iter().all(is_there) && (!request.strict || entry.entity.len() == request.components.len())
    };
    Ok(entries.filter(is_wanted).collect())
}

fn check(components: &[ComponentData]) -> Result<(), ApiError> {
    let invalid = |message: &str| ApiError::new(ErrorCode::InvalidRequest, message);
    if !components.is_empty() {
        Entity::from_parts(components.iter().map(|wanted| (wanted.entity_type.as_str(), None))).map_err(invalid)?;
    }
    let is_whole = |wanted: &ComponentData| {
        matches!((wanted.match_type, &wanted.r#match), (NAMED, Some(_)) | (DEFAULT | ANY, None))
    };
    if components.iter().all(is_whole) {
        Ok(())
    } else {
        Err(invalid("an exact match requires a name, and other match types must not have one"))
    }
}
