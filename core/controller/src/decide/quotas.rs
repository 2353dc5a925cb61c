//! Setting and removing quotas (KIP-546).

use highwater_base::limits::QUOTAS_MAX;
use highwater_metadata::quota::{Entity, QuotaKind};
use highwater_metadata::record::{QuotaRecord, Record};
use highwater_wire::alter_client_quotas::{OpData, QuotaChange, QuotaChangeResult};
use highwater_wire::{AlterClientQuotasRequest, AlterClientQuotasResponse, ErrorCode};

use super::draft::Draft;
use super::features::check_limit;
use super::topics::named_twice;
use crate::error::ApiError;

/// Decides an AlterClientQuotas request. The changes of each entity are atomic.
pub(super) fn decide_alter(draft: &mut Draft, request: &AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let entries = request.entries.iter().map(|change| outcome(change, alter(draft, change).err().as_ref())).collect();
    if request.validate_only {
        draft.discard();
    }
    AlterClientQuotasResponse { entries, ..Default::default() }
}

/// Rejects every entity of such a request with the same error.
pub(super) fn reject_alter(request: &AlterClientQuotasRequest, error: &ApiError) -> AlterClientQuotasResponse {
    let entries = request.entries.iter().map(|change| outcome(change, Some(error))).collect();
    AlterClientQuotasResponse { entries, ..Default::default() }
}

fn alter(draft: &mut Draft, change: &QuotaChange) -> Result<(), ApiError> {
    let parts = change.entity.iter().map(|part| (part.entity_type.as_str(), part.entity_name.as_deref()));
    let entity = Entity::from_parts(parts).map_err(invalid)?;
    if !named_twice(change.ops.iter().map(|op| op.key.as_str())).is_empty() {
        return Err(invalid("a quota is named twice"));
    }
    let changes = change.ops.iter().map(|op| read(&entity, op)).collect::<Result<Vec<_>, _>>()?;
    let added = changes.iter().filter(|(_, rate)| rate.is_some()).count();
    check_limit("quotas", draft.image().access().quotas().len(), added, QUOTAS_MAX)?;
    for (kind, rate) in changes {
        if draft.image().access().quota(entity.clone(), kind) != rate {
            draft.push(Record::Quota(QuotaRecord::new(&entity, kind, rate)));
        }
    }
    Ok(())
}

fn read(entity: &Entity, op: &OpData) -> Result<(QuotaKind, Option<f64>), ApiError> {
    let fits = |kind: &QuotaKind| (*kind == QuotaKind::Connections) == matches!(entity, Entity::Address(_));
    let Some(kind) = QuotaKind::named(&op.key).filter(fits) else {
        let names: Vec<_> = QuotaKind::ALL.into_iter().filter(fits).map(QuotaKind::name).collect();
        return Err(invalid(format!(
            "{:?} is not a quota of this entity type; valid quotas are: {}",
            op.key,
            names.join(", ")
        )));
    };
    let is_count = !matches!(kind, QuotaKind::RequestTime | QuotaKind::Mutations);
    match op.value {
        _ if op.remove => Ok((kind, None)),
        rate if !rate.is_finite() || rate <= 0.0 => Err(invalid(format!("{} must be greater than 0", op.key))),
        rate if is_count && rate.fract() != 0.0 => Err(invalid(format!("{} must be a whole number", op.key))),
        rate => Ok((kind, Some(rate))),
    }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn outcome(change: &QuotaChange, error: Option<&ApiError>) -> QuotaChangeResult {
    let (error_code, error_message) = ApiError::on_wire(error);
    QuotaChangeResult { error_code, error_message, entity: change.entity.clone() }
}
