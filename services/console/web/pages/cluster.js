// Health, traffic, brokers, the quorum and reassignments.

import { get } from "../api.js";
import { chart } from "../chart.js";
import { h } from "../dom.js";
import { byteRate, bytes, count, counted, duration, recordRate, UNKNOWN } from "../format.js";
import { grid, lagColumn, numbers, table } from "../table.js";
import {
  address,
  badge,
  banner,
  card,
  denied,
  empty,
  heading,
  link,
  silentBrokers,
  stats,
  volatile,
} from "../widgets.js";
import { watchFailures } from "./failures.js";

/** @import { View } from "../view.js" */
/**
 * @typedef {{time: number, records_in: number, bytes_in: number, bytes_out: number, p50: number | null,
 *   p99: number | null, connections: number}} Point
 * @typedef {{id: number, address: string | null, rack: string | null, is_fenced: boolean, is_silent: boolean,
 *   leaders: number, replicas: number, disk: {total: number, free: number} | null, series: Point[]}} Broker
 * @typedef {object} Cluster
 * @property {Broker[]} brokers
 * @property {number} topics
 * @property {number} partitions
 * @property {{topics: number, partitions: number}} [internal] Their part of the two totals.
 * @property {number} offline
 * @property {number} under_replicated
 * @property {{topic: string, partition: number, leader: number, replicas: number[], isr: number[]}[]} unhealthy
 * @property {number[]} silent
 * @property {string[]} [warnings]
 * @property {{remote_bytes: number, upload_lag_bytes: number, upload_lag_ms: number,
 *   restore_point_age_ms: number | null, problems: string[]} | null} tiered_storage
 * @property {{error?: string, epoch: number, nodes: {id: number, role: string, behind: number | null}[]}} [quorum]
 * @property {{error?: string, count: number,
 *   partitions: {topic: string, partition: number, adding: number[], removing: number[]}[]}} [reassignments]
 */

/** A disk with less than this share free is a problem. */
const FREE_MIN = 0.1;

/** In an outage of the object store, every shard reports much the same. */
const STORE_PROBLEMS_MAX = 3;

/** @param {View} view */
export async function clusterPage(view) {
  const failures = watchFailures(view);
  /** @type {{data: Cluster}} */
  const cluster = await view.poll(() => get("cluster"));
  view.show(() => {
    const { brokers, silent, quorum } = cluster.data;
    const [series, problems] = [totals(brokers), problemsOf(cluster.data)];
    const [now, isDown] = [series.at(-1), cluster.data.offline > 0 || Boolean(quorum?.error)];
    const status = problems.length
      ? badge(isDown ? "Unavailable" : "Degraded", isDown ? "bad" : "warning")
      : badge("Healthy", "good");
    const online = brokers.filter((it) => !it.is_fenced && !it.is_silent).length;
    const about = h("span", { class: "muted" }, `${view.session.cluster_id} · version ${view.session.version}`);
    return [
      heading("Cluster", { status: volatile(status), actions: about }),
      problems.length > 0 && banner(isDown ? "bad" : "warning", problems.join(" ")),
      ...(cluster.data.warnings ?? []).map((warning) => banner("warning", `Warning: ${warning}.`)),
      silentBrokers(silent),
      stats([
        ["Brokers", volatile(count(online)), `of ${brokers.length} online`],
        topicStat(cluster.data),
        ["Produced", byteRate(now?.bytes_in), now && recordRate(now.records_in)],
        ["Consumed", byteRate(now?.bytes_out)],
        ["Connections", count(now?.connections)],
      ]),
      failures(),
      quorum ? trafficCharts(view, series) : card("Throughput, latency and quorum", denied("Describe")),
      cluster.data.unhealthy.length > 0 && card("Unhealthy partitions", unhealthyTable(view, cluster.data)),
      card("Brokers", brokerTable(view, brokers)),
      cluster.data.tiered_storage && tieredStorageStats(cluster.data.tiered_storage),
      quorum && h("div", { class: "columns" }, quorumCard(quorum), reassignmentCard(view, cluster.data)),
    ];
  });
}

/**
 * @param {View} view
 * @param {Point[]} series
 */
export function trafficCharts(view, series) {
  return h(
    "div",
    { class: "columns" },
    chart(view, "Throughput", series, { In: (it) => it.bytes_in, Out: (it) => it.bytes_out }, byteRate),
    chart(view, "Produce latency", series, { p50: (it) => it.p50, p99: (it) => it.p99 }, duration),
  );
}

/** @param {Broker} broker */
export function brokerBadge({ is_fenced, is_silent }) {
  if (is_fenced) return volatile(badge("Fenced", "bad"));
  return volatile(is_silent ? badge("No response", "bad") : badge("Online", "good"));
}

/**
 * Counts the topics that the list of topics shows at first.
 * @param {Cluster} cluster
 * @returns {[string, string, string]}
 */
function topicStat({ topics, partitions, internal = { topics: 0, partitions: 0 } }) {
  return ["Topics", count(topics - internal.topics), counted(partitions - internal.partitions, "partition")];
}

/**
 * Rates are summed, and latencies are those of the slowest broker. It has the times that all online brokers have.
 * @param {Broker[]} brokers
 */
function totals(brokers) {
  const sampled = brokers.filter((it) => it.series.length > 0);
  const times = sampled.map((it) => new Set(it.series.map((point) => point.time)));
  const slower = (/** @type {number | null} */ a, /** @type {number | null} */ b) =>
    a === null ? b : Math.max(a, b ?? 0);
  /** @type {Map<number, Point>} */
  const sums = new Map();
  for (const point of sampled.flatMap((it) => it.series).filter(({ time }) => times.every((it) => it.has(time)))) {
    const sum = sums.get(point.time);
    sums.set(
      point.time,
      !sum
        ? point
        : {
            time: point.time,
            records_in: sum.records_in + point.records_in,
            bytes_in: sum.bytes_in + point.bytes_in,
            bytes_out: sum.bytes_out + point.bytes_out,
            connections: sum.connections + point.connections,
            p50: slower(sum.p50, point.p50),
            p99: slower(sum.p99, point.p99),
          },
    );
  }
  return [...sums.values()].sort((a, b) => a.time - b.time);
}

/** @param {Cluster} cluster */
function problemsOf({ brokers, offline, under_replicated, quorum, tiered_storage }) {
  return [
    quorum?.error && "The metadata quorum does not respond.",
    offline > 0 && `${counted(offline, "partition")} without a leader.`,
    under_replicated > 0 && `${counted(under_replicated, "under-replicated partition")}.`,
    ...brokers.map((it) => it.is_fenced && `Broker ${it.id} is fenced.`),
    ...brokers.map((it) => it.is_silent && `Broker ${it.id} does not respond.`),
    ...brokers.map(
      ({ id, disk }) =>
        disk && disk.free < FREE_MIN * disk.total && `Broker ${id} has ${bytes(disk.free)} of disk left.`,
    ),
    ...(tiered_storage?.problems ?? []).slice(0, STORE_PROBLEMS_MAX).map((problem) => `Tiered storage: ${problem}.`),
  ].filter(Boolean);
}

/**
 * @param {View} view
 * @param {Broker[]} rows
 */
function brokerTable(view, rows) {
  return table(view, {
    id: "brokers",
    rows,
    columns: [
      {
        name: "Broker",
        cell: (it) => h("a", { class: "name", href: address(["cluster", String(it.id)]) }, `Broker ${it.id}`),
        sort: (it) => it.id,
      },
      { name: "State", cell: brokerBadge },
      { name: "Address", cell: (it) => h("span", { class: "name" }, it.address ?? UNKNOWN) },
      { name: "Rack", cell: (it) => it.rack ?? UNKNOWN },
      numbers("Leaders", (it) => it.leaders),
      numbers("Replicas", (it) => it.replicas),
      numbers("In", (it) => it.series.at(-1)?.bytes_in, byteRate),
      numbers("Out", (it) => it.series.at(-1)?.bytes_out, byteRate),
      numbers("Free disk", (it) => it.disk?.free, bytes),
    ],
  });
}

/**
 * @param {View} view
 * @param {Cluster} cluster
 */
function unhealthyTable(view, { unhealthy }) {
  return table(view, {
    id: "partitions",
    rows: unhealthy,
    columns: [
      { name: "Topic", cell: (it) => link("topics", it.topic) },
      numbers("Partition", (it) => it.partition),
      { name: "Leader", cell: (it) => (it.leader < 0 ? badge("None", "bad") : it.leader) },
      { name: "In sync", cell: (it) => it.isr.join(", ") },
      { name: "Out of sync", cell: (it) => it.replicas.filter((id) => !it.isr.includes(id)).join(", ") },
    ],
  });
}

/** @param {NonNullable<Cluster["tiered_storage"]>} tiered */
function tieredStorageStats({ remote_bytes, upload_lag_bytes, upload_lag_ms, restore_point_age_ms }) {
  return stats([
    ["In tiered storage", bytes(remote_bytes)],
    ["Waiting for upload", bytes(upload_lag_bytes), `for up to ${duration(upload_lag_ms)}`],
    ["Last restore point", restore_point_age_ms === null ? "None" : `${duration(restore_point_age_ms)} ago`],
  ]);
}

/** @param {NonNullable<Cluster["quorum"]>} quorum */
function quorumCard({ error, epoch, nodes }) {
  if (error) return card("Metadata quorum", empty("It cannot be described", error));
  return card(
    "Metadata quorum",
    grid(
      "Quorum",
      [
        { name: "Node", cell: (it) => h("strong", {}, it.id) },
        { name: "Role", cell: (it) => volatile(it.role) },
        lagColumn("Records behind", (it) => it.behind),
      ],
      nodes,
    ),
    h("span", { class: "muted" }, `Epoch ${epoch}`),
  );
}

/**
 * @param {View} view
 * @param {Cluster} cluster
 */
function reassignmentCard(view, { reassignments }) {
  if (!reassignments || reassignments.error)
    return card("Reassignments", empty("They cannot be listed", reassignments?.error));
  const none = empty("None in progress");
  return card(
    "Reassignments",
    table(view, {
      id: "reassignments",
      rows: reassignments.partitions,
      none,
      columns: [
        { name: "Topic", cell: (it) => link("topics", it.topic) },
        numbers("Partition", (it) => it.partition),
        { name: "Adding", cell: (it) => it.adding.join(", ") },
        { name: "Removing", cell: (it) => it.removing.join(", ") },
      ],
    }),
    reassignments.count > 0 && badge(`${count(reassignments.count)} in progress`, "warning"),
  );
}
