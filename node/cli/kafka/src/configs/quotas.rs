//! The quotas of users, client ids and IP addresses.

use highwater_client_machine::{Target, admin};
use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::print_line;
use highwater_wire::alter_client_quotas::OpData;
use highwater_wire::describe_client_quotas::{ComponentData, DescribeClientQuotasRequest, EntityData, EntryData};

use super::changes::Changes;
use super::entity::{Entity, Name};
use crate::cluster::Cluster;
use crate::error::{Result, check, failed, single, usage};
use crate::java::{self, join};

/// Kafka's codes for how a name is matched.
const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

pub async fn describe(cluster: &mut Cluster, entities: &[Entity]) -> Result<()> {
    for EntryData { mut entity, mut values } in read(cluster, entities).await? {
        entity.sort_by_key(|part| part.entity_type != "user");
        let capacity = values.len();
        java::sort_as_hash_map(&mut values, capacity, |quota| &quota.key);

        let quotas = join(values.iter().map(|quota| format!("{}={}", quota.key, java::double(quota.value))), ", ");
        print_line(&one_line(&format!("Quota configs for {} are {quotas}", join(entity.iter().map(label), ", "))))?;
    }
    Ok(())
}

pub async fn alter(cluster: &mut Cluster, entities: &[Entity], changes: &Changes) -> Result<()> {
    let mut operations = Vec::new();
    for (key, value) in &changes.added {
        let value = value.parse().map_err(|_| usage(format!("{key} must be a quota, with a number as its value")))?;
        operations.push(OpData { key: key.clone(), value, remove: false });
    }

    let existing = read(cluster, entities).await?;
    for key in &changes.deleted {
        if !existing.iter().flat_map(|entry| &entry.values).any(|quota| quota.key == *key) {
            return Err(failed(format!("cannot delete {key}, which is not set")));
        }
        operations.push(OpData { key: key.clone(), value: 0.0, remove: true });
    }

    let parts = entities.iter().map(component).map(|part| (part.entity_type, part.r#match));
    let request = admin::quotas::alter(parts, operations);
    let response = cluster.call(Target::Any, request, |response| Some(response.entries.first()?.error_code)).await?;
    let result = single(response.entries)?;
    check(result.error_code, &result.error_message)
}

async fn read(cluster: &mut Cluster, entities: &[Entity]) -> Result<Vec<EntryData>> {
    let request = DescribeClientQuotasRequest { components: entities.iter().map(component).collect(), strict: true };
    let response = cluster.call(Target::Any, request, |_| None).await?;
    check(response.error_code, &response.error_message)?;
    Ok(response.entries.unwrap_or_default())
}

fn component(entity: &Entity) -> ComponentData {
    ComponentData {
        entity_type: entity.kind.quota_type().expect("the other kinds are resources").to_owned(),
        match_type: match entity.name {
            Name::Exact(_) => MATCH_EXACT,
            Name::Default => MATCH_DEFAULT,
            Name::Any => MATCH_ANY,
        },
        r#match: entity.name.exact().map(str::to_owned),
    }
}

fn label(part: &EntityData) -> String {
    let kind = if part.entity_type == "user" { "user-principal" } else { &part.entity_type };
    match &part.entity_name {
        Some(name) => format!("{kind} '{name}'"),
        None => format!("the default {kind}"),
    }
}
