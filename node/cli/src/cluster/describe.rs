//! `cluster describe`.

use highwater_program::terminal::table::{Table, print_line};
use highwater_wire::describe_cluster::{DescribeClusterBroker, DescribeClusterResponse};
use serde::Serialize;

use crate::admin::describe_cluster;
use crate::error::{CliError, error_of};
use crate::json;
use crate::options::ClientOptions;
use crate::quorum::{SILENT_CONTROLLER, controller_responds};

#[derive(Serialize)]
struct ClusterRow<'a> {
    cluster_id: &'a str,
    controller: Option<i32>,
    /// The brokers that are serving.
    brokers: Vec<BrokerRow<'a>>,
    down_brokers: Vec<BrokerRow<'a>>,
    controller_responds: bool,
}

#[derive(Serialize)]
struct BrokerRow<'a> {
    id: i32,
    host: &'a str,
    port: i32,
    rack: Option<&'a str>,
    fenced: bool,
}

impl<'a> BrokerRow<'a> {
    fn of(broker: &'a DescribeClusterBroker) -> Self {
        let DescribeClusterBroker { broker_id, host, port, rack, is_fenced } = broker;
        Self { id: *broker_id, host, port: *port, rack: rack.as_deref(), fenced: *is_fenced }
    }
}

/// Describes the cluster and prints the result.
pub async fn run(options: &ClientOptions) -> Result<(), CliError> {
    let mut session = options.session();
    let response = describe_cluster(&mut session).await?;
    if let Some(code) = error_of(response.error_code) {
        return Err(CliError::rejected("describe the cluster", code, response.error_message.as_deref()));
    }
    let controller_responds = controller_responds(&mut session).await;
    if !controller_responds {
        eprintln!("highwater: {SILENT_CONTROLLER}");
    }
    if options.json { print_json(&response, controller_responds) } else { print_text(&response) }
}

fn print_json(response: &DescribeClusterResponse, controller_responds: bool) -> Result<(), CliError> {
    let (down_brokers, brokers) = response.brokers.iter().map(BrokerRow::of).partition(|broker| broker.fenced);
    json::print(&ClusterRow {
        cluster_id: &response.cluster_id,
        controller: (response.controller_id >= 0).then_some(response.controller_id),
        brokers,
        down_brokers,
        controller_responds,
    })?;
    Ok(())
}

fn print_text(response: &DescribeClusterResponse) -> Result<(), CliError> {
    print_line(&format!("Cluster {}", response.cluster_id))?;
    let mut table = Table::new(&["BROKER", "ADDRESS", "RACK", "ROLE"]);
    for broker in &response.brokers {
        let role = match (broker.broker_id == response.controller_id, broker.is_fenced) {
            (_, true) => "down",
            (true, false) => "controller",
            (false, false) => "",
        };
        let address = format!("{}:{}", broker.host, broker.port);
        table.row(vec![
            broker.broker_id.to_string(),
            address,
            broker.rack.clone().unwrap_or_default(),
            role.to_owned(),
        ]);
    }
    table.print("")?;
    Ok(())
}
