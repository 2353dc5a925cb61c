//! The v3 routes that search, create and delete ACLs. The API has names where Kafka's protocol has codes.

use std::str::FromStr;

use highwater_client_machine::admin::acls;
use highwater_http::{Arguments, Response, percent};
use highwater_security::acl::{AclFilter, NameMatch, Operation, PatternType, Permission, ResourceType};
use highwater_wire::create_acls::AclCreation;
use highwater_wire::delete_acls::DeleteAclsFilter;
use serde::Deserialize;
use serde_json::{Value, json};

use super::resource::Resource;
use super::{Admin, constant_name, only};
use crate::call::Outcome;
use crate::failure::Failure;

/// An ACL as the API spells it.
#[derive(Deserialize)]
struct Acl {
    resource_type: String,
    resource_name: String,
    pattern_type: String,
    principal: String,
    host: String,
    operation: String,
    permission: String,
}

#[derive(Deserialize)]
struct Batch {
    data: Vec<Acl>,
}

pub(super) async fn search(admin: &mut Admin) -> Outcome {
    let request = acls::describe(filter(&admin.call.arguments)?);
    let response = admin.send(request).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;

    let mut list = admin.list("KafkaAclList");
    for resource in response.resources {
        list.extend(resource.acls.into_iter().map(|acl| {
            let pattern = (resource.resource_type, resource.resource_name.clone(), resource.pattern_type);
            Acl::new(pattern, acl.principal, acl.host, acl.operation, acl.permission_type).describe(&admin.cluster)
        }))?;
    }
    admin.call.ok(&list)
}

pub(super) async fn create(admin: &mut Admin) -> Outcome {
    let acl: Acl = admin.call.body()?;
    let url = acl.url(&admin.cluster);
    Ok(create_all(admin, vec![acl]).await?.with_header("location", url))
}

pub(super) async fn create_batch(admin: &mut Admin) -> Outcome {
    let Batch { data } = admin.call.body()?;
    create_all(admin, data).await
}

pub(super) async fn delete(admin: &mut Admin) -> Outcome {
    check_explicit(&admin.call.arguments)?;
    let filter = filter(&admin.call.arguments)?;
    let result = only(admin.send(acls::delete(vec![filter])).await?.filter_results)?;
    Failure::check(result.error_code, result.error_message.as_deref())?;

    let mut deleted = Vec::new();
    for acl in result.matching_acls {
        Failure::check(acl.error_code, acl.error_message.as_deref())?;
        let pattern = (acl.resource_type, acl.resource_name, acl.pattern_type);
        let acl = Acl::new(pattern, acl.principal, acl.host, acl.operation, acl.permission_type);
        deleted.push(acl.describe(&admin.cluster));
    }
    admin.call.ok(&json!({"data": deleted}))
}

async fn create_all(admin: &mut Admin, acls: Vec<Acl>) -> Outcome {
    let creations: Vec<_> = acls.into_iter().map(Acl::into_creation).collect::<Result<_, _>>()?;
    if let Some(flaw) = creations.iter().find_map(acls::flaw_of) {
        return Err(Failure::new(400, format_args!("The ACL would not match: {flaw}.")));
    }

    for result in admin.send(acls::create(creations)).await?.results {
        Failure::check(result.error_code, result.error_message.as_deref())?;
    }
    Ok(Response::empty(201))
}

impl Acl {
    /// From Kafka's codes. The pattern is the resource's type, its name, and the pattern type.
    fn new(pattern: (i8, String, i8), principal: String, host: String, operation: i8, permission: i8) -> Self {
        fn name(known: Option<impl ToString>) -> String {
            known.map_or_else(|| "UNKNOWN".to_owned(), constant_name)
        }
        Self {
            resource_type: name(ResourceType::from_code(pattern.0)),
            resource_name: pattern.1,
            pattern_type: name(PatternType::from_code(pattern.2)),
            principal,
            host,
            operation: name(Operation::from_code(operation)),
            permission: name(Permission::from_code(permission)),
        }
    }

    fn into_creation(self) -> Result<AclCreation, Failure> {
        Ok(AclCreation {
            resource_type: parse("resource_type", &self.resource_type, ResourceType::code)?,
            resource_name: self.resource_name,
            resource_pattern_type: parse("pattern_type", &self.pattern_type, PatternType::code)?,
            principal: self.principal,
            host: self.host,
            operation: parse("operation", &self.operation, Operation::code)?,
            permission_type: parse("permission", &self.permission, Permission::code)?,
        })
    }

    fn fields(&self) -> [(&'static str, &str); 7] {
        [
            ("resource_type", &self.resource_type),
            ("resource_name", &self.resource_name),
            ("pattern_type", &self.pattern_type),
            ("principal", &self.principal),
            ("host", &self.host),
            ("operation", &self.operation),
            ("permission", &self.permission),
        ]
    }

    /// An ACL has no id, so its URL is the search that finds only it.
    fn url(&self, cluster: &Resource) -> String {
        let query = self.fields().map(|(name, value)| format!("{name}={}", percent::encode(value)));
        format!("{}/acls?{}", cluster.url, query.join("&"))
    }

    fn describe(&self, cluster: &Resource) -> Value {
        let mut acl = cluster.describe("KafkaAcl", self.fields().into_iter().collect());
        acl["metadata"] = json!({"self": self.url(cluster)});
        acl
    }
}

/// The filter in a query. A parameter that is missing or empty matches everything.
fn filter(arguments: &Arguments) -> Result<DeleteAclsFilter, Failure> {
    fn code<T: FromStr<Err = String>>(arguments: &Arguments, name: &str, code: fn(T) -> i8) -> Result<i8, Failure> {
        let value = arguments.text(name).filter(|value| !value.is_empty() && !value.eq_ignore_ascii_case("ANY"));
        value.map_or(Ok(AclFilter::ANY), |value| parse(name, value, code))
    }

    let text = |name| arguments.text(name).filter(|value| !value.is_empty()).map(str::to_owned);
    let is_match = arguments.text("pattern_type").is_some_and(|value| value.eq_ignore_ascii_case("MATCH"));
    Ok(DeleteAclsFilter {
        resource_type_filter: code(arguments, "resource_type", ResourceType::code)?,
        resource_name_filter: text("resource_name"),
        pattern_type_filter: if is_match {
            NameMatch::Covering.code()
        } else {
            code(arguments, "pattern_type", PatternType::code)?
        },
        principal_filter: text("principal"),
        host_filter: text("host"),
        operation: code(arguments, "operation", Operation::code)?,
        permission_type: code(arguments, "permission", Permission::code)?,
    })
}

/// Keeps a forgotten parameter, or a script's unset variable, from widening a deletion.
fn check_explicit(arguments: &Arguments) -> Result<(), Failure> {
    for name in ["resource_type", "pattern_type", "operation", "permission"] {
        if arguments.text(name).is_none_or(str::is_empty) {
            return Err(Failure::new(400, format_args!("The parameter {name} is required; ANY matches every value")));
        }
    }
    for name in ["resource_name", "principal", "host"] {
        if arguments.text(name) == Some("") {
            return Err(Failure::new(400, format_args!("The parameter {name} is empty; omit it to match every value")));
        }
    }
    Ok(())
}

/// Kafka's code for the value of a field.
fn parse<T: FromStr<Err = String>>(field: &str, value: &str, code: fn(T) -> i8) -> Result<i8, Failure> {
    value.parse().map(code).map_err(|error| Failure::new(400, format_args!("The {field} is not valid: {error}")))
}
