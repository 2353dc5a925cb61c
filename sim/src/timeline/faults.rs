//! The timeline's labels for faults, on each affected lane.

use std::time::Duration;

use crate::disk::Hang;
use crate::faults::{Death, Fault};
use crate::topology::{LinkSet, Node};

/// How a process has ended.
pub fn of_death(death: Death, unsynced: u64) -> String {
    match death {
        Death::Kill => "is killed".to_owned(),
        Death::PowerLoss if unsynced > 0 => format!("loses power, with {unsynced} bytes not synced"),
        Death::PowerLoss => "loses power".to_owned(),
        Death::Stop => "has stopped on request".to_owned(),
        Death::Wipe => "is lost with its disk".to_owned(),
    }
}

/// The nodes that a fault affects, each with a label; `None` stands for the whole network. Crashes and corruption are
/// labelled when they take effect.
pub fn describe(fault: Fault, broker: usize, everybody: &[Node]) -> Vec<(Option<Node>, String)> {
    let here = |text: String| vec![(Some(Node::Broker(broker)), text)];
    match fault {
        Fault::Death { .. } | Fault::Rot(_) | Fault::Wal(_) | Fault::LostDirectory(_) | Fault::OldCopy(..) => {
            Vec::new()
        }
        Fault::NewAddress { .. } => here("gets another address".to_owned()),
        Fault::Stall(_) => here("process is paused".to_owned()),
        Fault::Degraded(what, amount, _) if what.is_of_network() => vec![(None, what.describe(amount))],
        Fault::Degraded(what, amount, _) => here(what.describe(amount)),
        Fault::Apart(_) => here("partitioned from the other brokers".to_owned()),
        Fault::Store(what, per_mille, _) => here(format!("{}, {per_mille} times in 1,000", what.describe())),
        Fault::Resets => here("all connections are reset".to_owned()),
        Fault::ClockStep(by_ms) => here(format!("wall clock is set {}", off(by_ms))),
        Fault::ClockLeap(by_ms, _) => here(format!("wall clock is {}", off(by_ms))),
        Fault::HungDisk(hang, _) => here(of_hang(hang).to_owned()),
        Fault::Partition(links, _) | Fault::PartialPartition(links, _) => {
            across(links, everybody, ["partitioned from", "cannot send to", "cannot receive from"])
        }
        Fault::SlowLinks(links, times, _) => {
            let slow = across(links, everybody, ["slow to and from", "slow to", "slow from"]);
            slow.into_iter().map(|(node, text)| (node, format!("{text}, {times} times"))).collect()
        }
        Fault::Isolation { hears, is_heard, .. } => here(match (hears, is_heard) {
            (false, false) => "partitioned from all nodes".to_owned(),
            (false, true) => "receives nothing".to_owned(),
            (true, _) => "its messages do not arrive".to_owned(),
        }),
    }
}

fn of_hang(hang: Hang) -> &'static str {
    match hang {
        Hang::Syncs => "disk hangs: fsyncs do not return",
        Hang::Changes => "disk hangs: writes do not return",
        Hang::All => "disk hangs",
    }
}

fn off(by_ms: i64) -> String {
    let by = Duration::from_millis(by_ms.unsigned_abs());
    let by = if by.as_secs() < 3600 { format!("{by:?}") } else { format!("{} hours", by.as_secs() / 3600) };
    format!("{by} {}", if by_ms < 0 { "back" } else { "ahead" })
}

/// Labels each node with its peers across these links, using the words for both directions, sending and receiving.
/// Clients do not connect to each other.
fn across(links: LinkSet, everybody: &[Node], [both, there, back]: [&str; 3]) -> Vec<(Option<Node>, String)> {
    let mut targets = Vec::new();
    for node in everybody {
        let is_partner = |other: &&Node| matches!((node, other), (Node::Broker(_), _) | (_, Node::Broker(_)));
        let behind = |crosses: &dyn Fn(Node) -> bool| {
            let others = everybody.iter().filter(is_partner).filter(|other| *other != node && crosses(**other));
            list(others.copied())
        };
        let sends = behind(&|other| links.is_between(*node, other));
        let hears = behind(&|other| links.is_between(other, *node));
        let text = match (sends, hears) {
            (None, None) => continue,
            (Some(sends), Some(hears)) if sends == hears => format!("{both} {sends}"),
            (Some(sends), Some(hears)) => format!("{there} {sends}, {back} {hears}"),
            (Some(sends), None) => format!("{there} {sends}"),
            (None, Some(hears)) => format!("{back} {hears}"),
        };
        targets.push((Some(*node), text));
    }
    targets
}

/// Brokers by their numbers; of clients, how many.
fn list(nodes: impl Iterator<Item = Node>) -> Option<String> {
    let (mut brokers, mut clients) = (Vec::new(), 0);
    for node in nodes {
        match node {
            Node::Broker(index) => brokers.push((index + 1).to_string()),
            Node::Client(_) => clients += 1,
        }
    }
    let brokers = (!brokers.is_empty()).then(|| format!("broker {}", brokers.join(", ")));
    let clients = (clients > 0).then(|| format!("{clients} client{}", if clients == 1 { "" } else { "s" }));
    let both: Vec<String> = brokers.into_iter().chain(clients).collect();
    (!both.is_empty()).then(|| both.join(" and "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::Nodes;

    #[test]
    fn a_network_partition_is_shown_on_both_sides() {
        let [one, two, client] = [Node::Broker(0), Node::Broker(1), Node::Client(0)];
        let told = |both_ways| {
            let links = LinkSet { from: Nodes::of([one]), to: Nodes::of([two, client]), both_ways };
            let fault = Fault::Partition(links, Duration::ZERO);
            describe(fault, 0, &[one, two, client]).into_iter().map(|(_, text)| text).collect::<Vec<_>>()
        };
        assert_eq!(
            told(true),
            ["partitioned from broker 2 and 1 client", "partitioned from broker 1", "partitioned from broker 1"]
        );
        assert_eq!(
            told(false),
            ["cannot send to broker 2 and 1 client", "cannot receive from broker 1", "cannot receive from broker 1"]
        );
    }
}
