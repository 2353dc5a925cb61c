//! `acl create|list|delete|why`.

use std::net::IpAddr;

use clap::Subcommand;
use highwater_client_machine::{Target, admin};
use highwater_program::terminal::table::{Table, print_line};
use highwater_security::acl::{
    AclFilter, NameMatch, Operation, PatternType, Permission, Resource, ResourceType, WILDCARD, reserved,
};
use highwater_security::{Flaw, Principal};
use highwater_wire::ExplainAccessRequest;
use highwater_wire::create_acls::AclCreation;
use highwater_wire::delete_acls::{DeleteAclsFilter, DeleteAclsMatchingAcl};
use serde_json::json;

use super::error::{CliError, check};
use super::json;
use super::options::{ClientOptions, usage};

/// Manage ACLs, and find out why a request is denied.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add an ACL for each given operation and resource.
    ///
    /// A producer needs Write on its topic. A consumer needs Read on its topic and on its group. Both imply Describe.
    #[command(after_help = "Example: highwater acl create --principal alice --operation Read --topic orders")]
    Create {
        /// The principal: NAME or User:NAME; * matches every user.
        #[arg(long, value_parser = parse_new_principal)]
        principal: String,
        /// Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, ... or All.
        #[arg(long, required = true, value_delimiter = ',', value_name = "OPERATION,...")]
        operation: Vec<Operation>,
        #[command(flatten)]
        resources: Resources,
        /// Match resource names as prefixes.
        #[arg(long)]
        prefix: bool,
        /// Apply the ACLs only to clients at this IP address, or in this subnet, such as 10.0.0.0/8.
        #[arg(long, value_name = "IP")]
        host: Option<String>,
        /// Create Deny ACLs, which take precedence over Allow ACLs.
        #[arg(long)]
        deny: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// List ACLs. A resource filter also lists the prefixed and wildcard ACLs that match the resource.
    List(Filter),
    /// Delete the ACLs that match the filters exactly, and list them.
    Delete {
        #[command(flatten)]
        filter: Filter,
        /// Delete only prefixed ACLs; without this flag, only literal ones if a resource is given.
        #[arg(long)]
        prefix: bool,
    },
    /// Check whether a principal may perform an operation, and show the ACL that decides it. Exits 0 if allowed, else
    /// 1.
    #[command(after_help = "Example: highwater acl why --principal alice --operation Write --topic orders")]
    Why {
        /// The principal: NAME or User:NAME.
        #[arg(long, value_parser = parse_principal)]
        principal: String,
        /// The operation to check, such as Read or Write.
        #[arg(long)]
        operation: Operation,
        #[command(flatten)]
        resources: Resources,
        /// The client's IP address.
        #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
        host: IpAddr,
        #[command(flatten)]
        client: ClientOptions,
    },
}

/// The resources of ACLs.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Resources")]
pub struct Resources {
    /// A topic; * matches every topic.
    #[arg(long)]
    topic: Vec<String>,
    /// A consumer group.
    #[arg(long)]
    group: Vec<String>,
    /// A transactional id.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// A connector. Describe shows it, and Alter creates and manages it. With --prefix, '' matches every connector.
    #[arg(long, value_name = "NAME", value_parser = |name: &str| parse_reserved(reserved::CONNECTOR, name))]
    connector: Vec<String>,
    /// The persistent queries that write the stream or table of this name, which SQL spells in upper case.
    #[arg(long, value_name = "NAME", value_parser = |name: &str| parse_reserved(reserved::QUERY, name))]
    query: Vec<String>,
    /// The cluster.
    #[arg(long)]
    cluster: bool,
    /// A delegation token.
    #[arg(long, value_name = "ID")]
    token: Vec<String>,
    /// A user as the owner of delegation tokens.
    #[arg(long, value_name = "PRINCIPAL", value_parser = parse_principal)]
    owner: Vec<String>,
}

/// Selects ACLs.
#[derive(Debug, clap::Args)]
pub struct Filter {
    /// Only ACLs for this principal.
    #[arg(long, value_parser = parse_principal)]
    principal: Option<String>,
    /// Only ACLs for this operation.
    #[arg(long)]
    operation: Option<Operation>,
    /// Only ACLs for this host: an IP address, a subnet or *.
    #[arg(long)]
    host: Option<String>,
    /// Only ACLs with this permission: Allow or Deny.
    #[arg(long)]
    permission: Option<Permission>,
    #[command(flatten)]
    resources: Resources,
    #[command(flatten)]
    client: ClientOptions,
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Create { principal, operation, resources, prefix, host, deny, client } => {
            let rule = AclCreation {
                resource_pattern_type: pattern_type(prefix).code(),
                principal,
                host: host.map_or_else(|| WILDCARD.to_owned(), canonical),
                permission_type: if deny { Permission::Deny } else { Permission::Allow }.code(),
                ..Default::default()
            };
            create(&client, &rule, &operation, &resources.named()).await
        }
        Command::List(filter) => list(&filter).await,
        Command::Delete { filter, prefix } => delete(&filter, pattern_type(prefix)).await,
        Command::Why { principal, operation, resources, host, client } => {
            let [resource] = resources.named()[..] else {
                return Err(usage("specify exactly one resource, such as --topic NAME"));
            };
            let request = admin::acls::explain(&principal, &host.to_string(), operation, resource.kind, resource.name);
            why(&client, request).await
        }
    }
}

/// Creates an ACL like `rule` for each resource and each operation that applies to it.
async fn create(
    options: &ClientOptions,
    rule: &AclCreation,
    operations: &[Operation],
    resources: &[Resource<'_>],
) -> Result<(), CliError> {
    let fits = |operation: &Operation, resource: &Resource<'_>| {
        *operation == Operation::All || resource.kind.operations().contains(operation)
    };
    if let Some(idle) = operations.iter().find(|operation| !resources.iter().any(|resource| fits(operation, resource)))
    {
        return Err(usage(format!("specify a resource that {idle} applies to, such as --topic NAME")));
    }
    if let Some(idle) = resources.iter().find(|resource| !operations.iter().any(|operation| fits(operation, resource)))
    {
        return Err(usage(format!("none of the operations applies to a {}", idle.kind)));
    }
    let creations = resources.iter().flat_map(|resource| {
        operations.iter().filter(|operation| fits(operation, resource)).map(|operation| AclCreation {
            resource_type: resource.kind.code(),
            resource_name: resource.name.to_owned(),
            operation: operation.code(),
            ..rule.clone()
        })
    });
    let creations: Vec<_> = creations.collect();
    if let Some(flaw) = creations.iter().find_map(admin::acls::flaw_of) {
        return Err(usage(format!("the ACL would not match: {flaw}")));
    }

    let response = options.session().call(Target::Any, admin::acls::create(creations)).await?;
    response.results.iter().try_for_each(|result| check("create the ACL", result.error_code, &result.error_message))
}

async fn list(filter: &Filter) -> Result<(), CliError> {
    let mut session = filter.client.session();
    let mut rules = Vec::new();
    for wanted in filter.on_wire(NameMatch::Covering) {
        let request = admin::acls::describe(wanted);
        let response = session.call(Target::Any, request).await?;
        check("list the ACLs", response.error_code, &response.error_message)?;
        for resource in response.resources {
            rules.extend(resource.acls.into_iter().map(|acl| DeleteAclsMatchingAcl {
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                pattern_type: resource.pattern_type,
                principal: acl.principal,
                host: acl.host,
                operation: acl.operation,
                permission_type: acl.permission_type,
                ..Default::default()
            }));
        }
    }
    show(&filter.client, &rules)
}

async fn delete(filter: &Filter, pattern_type: PatternType) -> Result<(), CliError> {
    let name_match = match filter.resources.named()[..] {
        [] if filter.principal.is_none() => {
            return Err(usage("specify a principal or a resource: this would delete every ACL"));
        }
        [] if pattern_type == PatternType::Literal => NameMatch::Equal,
        _ => NameMatch::EqualAs(pattern_type),
    };
    let request = admin::acls::delete(filter.on_wire(name_match));
    let results = filter.client.session().call(Target::Any, request).await?.filter_results;
    results.iter().try_for_each(|result| check("delete the ACLs", result.error_code, &result.error_message))?;
    let rules: Vec<_> = results.into_iter().flat_map(|result| result.matching_acls).collect();
    if rules.is_empty() {
        return Err(CliError::NotFound("no ACL matches exactly; see `highwater acl list`".to_owned()));
    }
    show(&filter.client, &rules)
}

async fn why(options: &ClientOptions, request: ExplainAccessRequest) -> Result<(), CliError> {
    let response = options.session().call(Target::Any, request).await?;
    check("check the permission", response.error_code, &response.error_message)?;
    let reason = response.reason.unwrap_or_default();
    match options.json {
        true => json::print(&json!({ "allowed": response.is_allowed, "reason": reason }))?,
        false => print_line(&format!("{}: {reason}", if response.is_allowed { "allowed" } else { "denied" }))?,
    }
    if response.is_allowed { Ok(()) } else { Err(CliError::No) }
}

fn show(options: &ClientOptions, rules: &[DeleteAclsMatchingAcl]) -> Result<(), CliError> {
    const COLUMNS: [&str; 7] = ["PERMISSION", "PRINCIPAL", "HOST", "OPERATION", "RESOURCE", "PATTERN", "NAME"];
    fn word<T: ToString>(code: i8, from_code: fn(i8) -> Option<T>) -> String {
        from_code(code).map_or_else(|| code.to_string(), |known| known.to_string())
    }
    let mut table = Table::new(&COLUMNS);
    for rule in rules {
        let cells = vec![
            word(rule.permission_type, Permission::from_code),
            rule.principal.clone(),
            rule.host.clone(),
            word(rule.operation, Operation::from_code),
            word(rule.resource_type, ResourceType::from_code),
            word(rule.pattern_type, PatternType::from_code),
            rule.resource_name.clone(),
        ];
        if options.json {
            let fields = COLUMNS.iter().zip(&cells).map(|(column, cell)| (column.to_lowercase(), json!(cell)));
            json::print(&fields.collect::<serde_json::Map<_, _>>())?;
        }
        table.row(cells);
    }
    Ok(table.print_unless(options.json)?)
}

impl Resources {
    fn named(&self) -> Vec<Resource<'_>> {
        let lists = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Topic, &self.connector),
            (ResourceType::Topic, &self.query),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.token),
            (ResourceType::User, &self.owner),
        ];
        let named = lists.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| Resource { kind, name }));
        named.chain(self.cluster.then_some(Resource::CLUSTER)).collect()
    }
}

impl Filter {
    /// One filter for each resource, or one for all.
    fn on_wire(&self, name_match: NameMatch) -> Vec<DeleteAclsFilter> {
        let filter = |resource: Option<&Resource<'_>>| DeleteAclsFilter {
            resource_type_filter: resource.map_or(AclFilter::ANY, |resource| resource.kind.code()),
            resource_name_filter: resource.map(|resource| resource.name.to_owned()),
            pattern_type_filter: name_match.code(),
            principal_filter: self.principal.clone(),
            host_filter: self.host.clone(),
            operation: self.operation.map_or(AclFilter::ANY, Operation::code),
            permission_type: self.permission.map_or(AclFilter::ANY, Permission::code),
        };
        match &self.resources.named()[..] {
            [] => vec![filter(None)],
            named => named.iter().map(Some).map(filter).collect(),
        }
    }
}

/// An address in its usual spelling, so that `acl delete` finds it; any other text as it is.
fn canonical(host: String) -> String {
    host.parse::<IpAddr>().map_or(host, |address| address.to_string())
}

fn pattern_type(is_prefix: bool) -> PatternType {
    if is_prefix { PatternType::Prefixed } else { PatternType::Literal }
}

fn parse_principal(text: &str) -> Result<String, String> {
    let principal = Principal::parse(text).unwrap_or_else(|| Principal::user(text));
    if principal == Principal::user("") { Err("the name is empty".to_owned()) } else { Ok(principal.to_string()) }
}

/// A name with another type, such as `Group:analysts`, would otherwise be taken for that of a user.
fn parse_new_principal(text: &str) -> Result<String, String> {
    let kind = text.split_once(':').map(|(kind, _)| kind).filter(|kind| kind.chars().all(char::is_alphabetic));
    match kind {
        None | Some(Principal::USER_TYPE) => parse_principal(text),
        Some(_) => Err(format!("{}; for a user with this name, write User:{text}", Flaw::PrincipalType)),
    }
}

/// The topic name that stands for a connector or a query in ACLs.
fn parse_reserved(prefix: &str, name: &str) -> Result<String, &'static str> {
    if name == WILDCARD {
        return Err("to match every name, give '' with --prefix");
    }
    Ok(format!("{prefix}{name}"))
}
