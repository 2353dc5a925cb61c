// The busiest clients, topics and partitions, and the clients that are throttled or fail.

import { get } from "../api.js";
import { h } from "../dom.js";
import { byteRate, count, rate } from "../format.js";
import { numbers, table } from "../table.js";
import { badge, card, empty, heading, link, silentBrokers } from "../widgets.js";

/** @import { Column } from "../table.js" */
/** @import { View } from "../view.js" */
/**
 * @typedef {{user: string, client_id: string, requests: number, bytes_in: number, bytes_out: number,
 *   throttled: number, failed_logins: number, errors: Record<string, number>}} Client
 * @typedef {{topic: string, partition?: number, records_in: number, bytes_in: number, bytes_out: number}} Traffic
 * @typedef {{client_id: string, topic: string, rate: number}} Writer
 * @typedef {{clients: Client[], troubled: Client[], topics: Traffic[], partitions: Traffic[], writers: Writer[],
 *   silent: number[]}} Busiest
 */

/** @type {Column<Client>[]} */
const CLIENT_NAME = [
  { name: "User", cell: (it) => h("strong", { class: "name" }, it.user), sort: (it) => it.user },
  { name: "Client id", cell: (it) => h("span", { class: "name" }, it.client_id), sort: (it) => it.client_id },
];

/** @param {View} view */
export async function topPage(view) {
  /** @type {{data: Busiest}} */
  const busiest = await view.poll(() => get("top"));
  const scope = view.session.operations.includes("Describe") ? "" : " Only your own clients are listed.";
  view.show(() => {
    const { clients, troubled, topics, partitions, silent } = busiest.data;
    return [
      heading("Top", { actions: h("span", { class: "muted" }, `Rates are those of the last 5 seconds.${scope}`) }),
      silentBrokers(silent),
      troubled.length > 0 && card("Throttled or failing clients", troubledTable(view, troubled)),
      card("Busiest clients", clientTable(view, clients)),
      h(
        "div",
        { class: "columns" },
        card("Busiest topics", trafficTable(view, "topics", topics)),
        card("Busiest partitions", trafficTable(view, "partitions", partitions)),
      ),
    ];
  });
}

/**
 * @param {View} view
 * @param {Client[]} rows
 */
function troubledTable(view, rows) {
  const errors = (/** @type {Client} */ client) =>
    Object.entries(client.errors).map(([name, times]) => badge(`${count(times)} × ${name}`, "warning"));
  return table(view, {
    id: "problems",
    rows,
    columns: [
      ...CLIENT_NAME,
      numbers(
        "Throttled",
        (it) => it.throttled,
        (share) => `${Math.round((share ?? 0) * 100)} %`,
      ),
      numbers("Failed logins per minute", (it) => it.failed_logins),
      { name: "Errors per minute", kind: "prose", cell: errors },
    ],
  });
}

/**
 * @param {View} view
 * @param {Client[]} clients
 */
function clientTable(view, clients) {
  return table(view, {
    id: "clients",
    rows: clients.filter((client) => client.requests > 0),
    text: (it) => `${it.user} ${it.client_id}`,
    none: empty("No requests"),
    columns: [
      ...CLIENT_NAME,
      numbers("In", (it) => it.bytes_in, byteRate),
      numbers("Out", (it) => it.bytes_out, byteRate),
      numbers("Requests", (it) => it.requests, rate),
    ],
  });
}

/**
 * @param {View} view
 * @param {"topics" | "partitions"} id
 * @param {Traffic[]} rows
 */
function trafficTable(view, id, rows) {
  /** @type {Column<Traffic>[]} */
  const partition = id === "partitions" ? [numbers("Partition", (it) => it.partition)] : [];
  return table(view, {
    id,
    rows,
    none: empty("No traffic"),
    columns: [
      { name: "Topic", cell: (it) => link("topics", it.topic), sort: (it) => it.topic },
      ...partition,
      numbers("In", (it) => it.bytes_in, byteRate),
      numbers("Out", (it) => it.bytes_out, byteRate),
      numbers("Records", (it) => it.records_in, rate),
    ],
  });
}
