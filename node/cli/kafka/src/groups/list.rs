//! `kafka-consumer-groups --list`.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_client::Clock;
use highwater_client_machine::{Target, admin};
use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::print_line;
use highwater_wire::ErrorCode;
use highwater_wire::list_groups::{ListGroupsResponse, ListedGroup};

use super::columns::Columns;
use super::connect;
use crate::cluster::Cluster;
use crate::error::{Result, ToolError, check, usage};
use crate::flags::Arguments;

const STATES: &[&str] =
    &["Empty", "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling", "Stable", "Dead"];
const TYPES: &[&str] = &["Classic", "Consumer"];

pub async fn run(arguments: &Arguments) -> Result<()> {
    let states = filter(arguments, "state", STATES)?;
    let types = filter(arguments, "type", TYPES)?;
    let mut cluster = connect(arguments).await?;

    let passes = |filter: &[&'static str], name: &str| filter.is_empty() || spelling(filter, name).is_some();
    let mut groups: Vec<_> = consumer_groups(&mut cluster).await?.into_values().collect();
    groups.retain(|group| passes(&states, &group.group_state) && passes(&types, &group.group_type));
    if !arguments.has_any(&["state", "type"]) {
        return Ok(groups.iter().try_for_each(|group| print_line(&one_line(&group.group_id)))?);
    }

    let longest = groups.iter().map(|group| group.group_id.chars().count()).fold(15, usize::max);
    let mut table = Columns::new(&groups);
    table.fixed("GROUP", longest + 10, |group| group.group_id.clone());
    if arguments.has("type") {
        table.fixed("TYPE", 20, |group| spelling(TYPES, &group.group_type).unwrap_or("Unknown").to_owned());
    }
    if arguments.has("state") {
        table.fixed("STATE", 20, |group| group.group_state.clone());
    }
    table.print()
}

/// The groups of all brokers, by id.
pub async fn all_groups(cluster: &mut Cluster) -> Result<BTreeMap<String, ListedGroup>> {
    let clock = Clock::start();
    let mut attempts = cluster.retry().start(&clock);
    loop {
        let lists = ask_each_broker(cluster).await?;
        let Err(incomplete) = admin::coordinators::check_coverage(lists.iter().map(|list| &list.coverage)) else {
            let groups = lists.into_iter().flat_map(|list| list.groups);
            return Ok(groups.map(|group| (group.group_id.clone(), group)).collect());
        };
        if !attempts.back_off(&clock).await {
            return Err(ToolError::Rejected(ErrorCode::CoordinatorNotAvailable, incomplete.to_string()));
        }
    }
}

async fn ask_each_broker(cluster: &mut Cluster) -> Result<Vec<ListGroupsResponse>> {
    let mut lists = Vec::new();
    for broker in cluster.call(Target::Any, admin::cluster::metadata(), |_| None).await?.brokers {
        let target = Target::Broker(BrokerId(broker.node_id));
        let list = cluster.call(target, admin::groups::list(), |list| Some(list.error_code)).await?;
        check(list.error_code, &None)?;
        lists.push(list);
    }
    Ok(lists)
}

/// The same without the groups of other protocols, such as Connect's.
pub async fn consumer_groups(cluster: &mut Cluster) -> Result<BTreeMap<String, ListedGroup>> {
    let mut groups = all_groups(cluster).await?;
    groups.retain(|_, group| matches!(group.protocol_type.as_str(), "" | "consumer"));
    Ok(groups)
}

/// The names in a flag's value; none stands for all.
fn filter(arguments: &Arguments, flag: &str, known: &[&'static str]) -> Result<Vec<&'static str>> {
    let invalid = || usage(format!("--{flag} takes some of {}", known.join(", ")));
    let names = arguments.value(flag).unwrap_or_default().split_terminator(',');
    names.map(|name| spelling(known, name.trim()).ok_or_else(invalid)).collect()
}

fn spelling(known: &[&'static str], name: &str) -> Option<&'static str> {
    known.iter().copied().find(|known| known.eq_ignore_ascii_case(name))
}
