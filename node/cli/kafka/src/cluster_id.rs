//! `kafka-cluster cluster-id`.

use highwater_program::terminal::table::print_line;

use crate::Tool;
use crate::cluster::Cluster;
use crate::error::Result;
use crate::flags::{Arguments, BOOTSTRAP_SERVER, COMMAND_CONFIG, Flag};
use crate::interrupts::interruptible;

pub const TOOL: Tool = Tool {
    name: "kafka-cluster",
    about: "Print the id of a cluster.",
    subcommand: Some("cluster-id"),
    flags: &[
        BOOTSTRAP_SERVER.spelled("bootstrap-server|b"),
        COMMAND_CONFIG.spelled("command-config|config|c"),
        Flag::refused("id|i", "unregister a broker with `highwater broker forget`"),
        Flag::refused("include-fenced-brokers", "list the brokers with `highwater cluster describe`"),
    ],
    run: |arguments| interruptible(run(arguments)),
};

async fn run(arguments: &Arguments) -> Result<()> {
    let cluster = Cluster::of(arguments).await?;
    Ok(print_line(&format!("Cluster ID: {}", cluster.id))?)
}
