// One broker: its traffic, its replicas and its configuration.

import { ApiError, get } from "../api.js";
import { h } from "../dom.js";
import { byteRate, bytes, count, counted, recordRate, UNKNOWN } from "../format.js";
import { internalSwitch, isInternalTopic, visibleRows } from "../internal.js";
import { numbers, table } from "../table.js";
import { badge, card, denied, empty, facts, heading, link, silentBrokers, stats, tabs, volatile } from "../widgets.js";
import { brokerBadge, trafficCharts } from "./cluster.js";
import { configurationTab } from "./configuration.js";

/** @import { Child } from "../dom.js" */
/** @import { View } from "../view.js" */
/** @import { Broker, Cluster } from "./cluster.js" */
/**
 * @typedef {{topic: string, partition: number, is_leader: boolean, is_preferred: boolean, is_in_sync: boolean,
 *   bytes: number | null}} Replica
 */

/**
 * @param {View} view
 * @param {string} id
 * @param {string} [tab]
 */
export async function brokerPage(view, id, tab = "overview") {
  const state = await view.poll(async () => {
    /** @type {Cluster} */
    const cluster = await get("cluster");
    const broker = cluster.brokers.find((known) => String(known.id) === id);
    if (!broker) throw new ApiError(404, `The cluster has no broker ${id}.`);
    return { cluster, broker };
  });

  /** @type {() => Child} */
  let content = () => overview(view, state.data.cluster, state.data.broker);
  if (tab === "replicas") content = await replicasTab(view, id);
  if (tab === "configuration") content = await configuration(view, state.data.broker);

  view.show(() => [
    heading(`Broker ${id}`, { parent: ["Cluster", "cluster"], status: brokerBadge(state.data.broker) }),
    tabs(["cluster", id], { overview: "Overview", replicas: "Replicas", configuration: "Configuration" }, tab),
    h("div", { class: "page" }, content()),
  ]);
}

/**
 * @param {View} view
 * @param {Cluster} cluster
 * @param {Broker} broker
 */
function overview(view, { quorum, silent }, { id, address, rack, leaders, replicas, disk, series }) {
  const now = series.at(-1);
  const node = quorum?.nodes?.find((member) => member.id === id);
  return [
    silentBrokers(silent.filter((broker) => broker === id)),
    stats([
      ["Leaders", count(leaders), `of ${counted(replicas, "replica")}`],
      ["Free disk", bytes(disk?.free), disk && `of ${bytes(disk.total)}`],
      ["Produced", byteRate(now?.bytes_in), now && recordRate(now.records_in)],
      ["Consumed", byteRate(now?.bytes_out)],
      ["Connections", count(now?.connections)],
    ]),
    quorum ? trafficCharts(view, series) : card("Throughput and latency", denied("Describe")),
    card(
      "Node",
      facts([
        ["Address", address ?? UNKNOWN],
        ["Rack", rack ?? UNKNOWN],
        ["Role in the metadata quorum", node?.role ?? UNKNOWN],
        ["Metadata records behind", count(node?.behind)],
      ]),
    ),
  ];
}

/**
 * @param {View} view
 * @param {string} id
 */
async function replicasTab(view, id) {
  /** @type {{data: Replica[]}} */
  const replicas = await view.poll(() => get("broker/replicas", id));
  // A replica that is out of sync needs attention, whoever owns its topic.
  const isHidden = (/** @type {Replica} */ replica) => replica.is_in_sync && isInternalTopic(replica.topic);
  return () =>
    h(
      "div",
      { class: "card" },
      table(view, {
        id: "replicas",
        rows: visibleRows(view, replicas.data, isHidden).toSorted(
          (a, b) => Number(a.is_in_sync) - Number(b.is_in_sync) || (b.bytes ?? 0) - (a.bytes ?? 0),
        ),
        text: (replica) => `${replica.topic} ${roleOf(replica)}`,
        tools: internalSwitch(view, replicas.data.filter(isHidden)),
        none: empty("No replicas", "Only those of the topics that you may describe are listed."),
        columns: [
          { name: "Topic", cell: ({ topic }) => link("topics", topic), sort: ({ topic }) => topic },
          numbers("Partition", (replica) => replica.partition),
          { name: "Role", cell: roleOf, sort: roleOf },
          {
            name: "State",
            cell: ({ is_in_sync }) => volatile(is_in_sync ? badge("In sync", "good") : badge("Out of sync", "warning")),
          },
          numbers("Size", (replica) => replica.bytes, bytes),
        ],
      }),
    );
}

/** @param {Replica} replica */
function roleOf({ is_leader, is_preferred }) {
  if (is_leader) return is_preferred ? "Leader" : "Leader, not preferred";
  return is_preferred ? "Follower, preferred as leader" : "Follower";
}

/**
 * @param {View} view
 * @param {Broker} broker
 */
async function configuration(view, { id, is_fenced }) {
  const { operations } = view.session;
  if (!operations.includes("DescribeConfigs")) return () => h("div", { class: "card" }, denied("DescribeConfigs"));
  if (is_fenced) return () => h("div", { class: "card" }, empty("A fenced broker cannot report its configuration"));
  return configurationTab(view, { kind: "broker", name: String(id) }, operations);
}
