// The list of connectors, and one connector with its tasks and configuration.

import { forward, path } from "../api.js";
import { confirm, perform } from "../dialog.js";
import { h } from "../dom.js";
import { count, counted, timestamp, UNKNOWN } from "../format.js";
import { grid, numbers, table } from "../table.js";
import {
  address,
  badge,
  banner,
  button,
  card,
  code,
  denied,
  empty,
  facts,
  heading,
  link,
  stateBadge,
  stats,
} from "../widgets.js";

/** @import { View } from "../view.js" */
/**
 * @typedef {{state: string, worker_id: string, trace?: string, failures?: number, last_failure?: string,
 *   restart_at_ms?: number, last_progress_ms?: number, records?: Record<string, number>,
 *   lag?: {records?: number, bytes?: number}, warnings?: {message: string}[]}} Job
 * @typedef {{name: string, type: string, delivery?: string, connector: Job, tasks: (Job & {id: number})[]}} Status
 * @typedef {{status: Status, info: {config: Record<string, string>}}} Connector
 */

/**
 * Shows why there are no connectors to see, if so. Returns whether it has.
 * @param {View} view
 */
export function showsObstacle(view) {
  const obstacle = () =>
    !view.session.has_connect
      ? empty(
          "Connect is not configured",
          "Set ",
          h("code", {}, "http.console.connect.url"),
          " on the broker to a worker's REST API.",
        )
      : !view.session.operations.includes("DescribeConfigs") && denied("DescribeConfigs");
  if (obstacle()) view.show(() => [heading("Connectors"), h("div", { class: "card" }, obstacle())]);
  return Boolean(obstacle());
}

/** @returns {Promise<Connector[]>} */
export async function listConnectors() {
  return Object.values(await forward("connect", "GET", "/connectors?expand=status&expand=info"));
}

/**
 * @param {string} name
 * @returns {Promise<string[]>}
 */
export async function topicsOf(name) {
  return Object.values(await forward("connect", "GET", path`/connectors/${name}/topics`))[0]?.topics ?? [];
}

/**
 * A connector whose task has failed does not work, although its own state is RUNNING.
 * @param {Status} status
 */
export function stateOf({ connector, tasks }) {
  return tasks.some((it) => it.state === "FAILED") ? "FAILED" : connector.state;
}

/** @param {string} name */
export function simpleClass(name) {
  return name.split(".").at(-1) ?? name;
}

/** @param {View} view */
export async function connectorsPage(view) {
  if (showsObstacle(view)) return;
  const list = await view.poll(listConnectors);
  const create = () =>
    view.may("AlterConfigs") &&
    h("a", { class: "button primary", href: address(["connector-form"]) }, "Create connector");
  view.show(() => [
    heading("Connectors", { actions: create() }),
    h(
      "div",
      { class: "card" },
      table(view, {
        id: "connectors",
        rows: list.data,
        text: (it) => it.status.name,
        none: empty("No connectors", "A connector moves data between topics and another system."),
        columns: [
          { name: "Name", cell: (it) => link("connectors", it.status.name), sort: (it) => it.status.name },
          { name: "State", cell: (it) => stateBadges(it.status), sort: (it) => stateOf(it.status) },
          { name: "Type", cell: (it) => it.status.type, sort: (it) => it.status.type },
          { name: "Class", cell: (it) => simpleClass(it.info.config["connector.class"]) },
          { name: "Tasks running", kind: "number", cell: (it) => running(it.status) },
          { name: "Cause of failure", kind: "text", cell: (it) => causes(it.status)[0] },
        ],
      }),
    ),
  ]);
}

/**
 * @param {View} view
 * @param {string} name
 */
export async function connectorPage(view, name) {
  if (showsObstacle(view)) return;
  const base = path`/connectors/${name}`;
  /** @type {{data: [Status, Record<string, string>, string[]]}} */
  const connector = await view.poll(() =>
    Promise.all([
      forward("connect", "GET", `${base}/status`),
      forward("connect", "GET", `${base}/config`),
      topicsOf(name),
    ]),
  );
  const change = (/** @type {string} */ label, /** @type {string} */ method, /** @type {string} */ below) =>
    button(label, () =>
      perform(view, `${label}: requested for ${name}.`, () => forward("connect", method, base + below)),
    );
  view.show(() => {
    const [status, config, topics] = connector.data;
    const isHalted = ["PAUSED", "STOPPED"].includes(status.connector.state);
    return [
      heading(name, {
        parent: ["Connectors", "connectors"],
        status: stateBadges(status),
        actions: view.may("AlterConfigs") && [
          isHalted ? change("Resume", "PUT", "/resume") : change("Pause", "PUT", "/pause"),
          change("Restart", "POST", "/restart?includeTasks=true"),
          button("Delete", () => deleteDialog(view, status), { class: "danger" }),
          h("a", { class: "button primary", href: address(["connector-form", name]) }, "Edit"),
        ],
      }),
      h(
        "div",
        { class: "page" },
        causes(status).map((it) => banner("bad", h("strong", {}, "Cause of failure"), code(it))),
        warnings(status).map((message) => banner("warning", message)),
      ),
      stats([
        ["Class", simpleClass(config["connector.class"]), status.type],
        ["Tasks running", running(status)],
        ["Delivery", status.delivery?.replaceAll("_", " ").replace(/^./, (it) => it.toUpperCase()) ?? UNKNOWN],
      ]),
      card("Tasks", status.tasks.length ? taskTable(status) : empty("No tasks")),
      h(
        "div",
        { class: "columns" },
        card("Configuration", facts(Object.entries(config).map(([key, value]) => [key, h("code", {}, value)]))),
        card(
          "Topics",
          topics.length
            ? grid("Topics", [{ name: "Name", cell: (it) => link("topics", it) }], topics)
            : empty("It has used no topic yet"),
        ),
      ),
    ];
  });
}

/** @param {Status} status */
function running({ tasks }) {
  return `${count(tasks.filter((it) => it.state === "RUNNING").length)} of ${count(tasks.length)}`;
}

/** @param {Status} status */
function causes({ connector, tasks }) {
  return [...new Set([connector, ...tasks].flatMap((it) => (it.trace ? [it.trace] : [])))];
}

/** @param {Status} status */
function warnings({ connector, tasks }) {
  return [...new Set([connector, ...tasks].flatMap((job) => job.warnings ?? []).map(({ message }) => message))];
}

/** @param {Status} status */
function stateBadges(status) {
  const { length } = warnings(status);
  return [stateBadge(stateOf(status)), length > 0 && badge(counted(length, "warning"), "warning")];
}

/** @param {Status} status */
function taskTable({ tasks }) {
  const time = (/** @type {number | undefined} */ ms) => (ms ? timestamp(ms).slice(0, 19) : UNKNOWN);
  return grid(
    "Tasks",
    [
      { name: "Task", cell: (it) => h("strong", {}, it.id) },
      {
        name: "State",
        cell: (it) => [
          stateBadge(it.state),
          Boolean(it.restart_at_ms) && h("small", {}, `Restarts at ${time(it.restart_at_ms)}`),
        ],
      },
      { name: "Worker", cell: (it) => it.worker_id },
      numbers("Lag in records", (it) => it.lag?.records),
      numbers("Skipped", (it) => it.records?.skipped),
      numbers("Ignored", (it) => it.records?.ignored),
      numbers("Failures", (it) => it.failures ?? 0),
      { name: "Last progress", cell: (it) => time(it.last_progress_ms) },
    ],
    tasks,
  );
}

/**
 * @param {View} view
 * @param {Status} status
 */
function deleteDialog(view, { name, tasks }) {
  confirm(view, {
    verb: "Delete",
    noun: "connector",
    name,
    losesData: true,
    consequence: `Its configuration will be deleted, and its ${counted(tasks.length, "task")} stopped. Its topics and offsets stay.`,
    run: async () => {
      await forward("connect", "DELETE", path`/connectors/${name}`);
      view.go(address(["connectors"]));
      return `Deleted ${name}.`;
    },
  });
}
