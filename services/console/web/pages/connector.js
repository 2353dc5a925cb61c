// The list of connectors, and one connector with its tasks and configuration.

import { allowed, call, forward, path } from "../api.js";
import { confirm, perform } from "../dialog.js";
import { h } from "../dom.js";
import { count, counted, UNKNOWN } from "../format.js";
import { grid, lagColumn, numbers, ownerColumn, table } from "../table.js";
import { dateAndTime } from "../time.js";
import {
  address,
  badge,
  banner,
  button,
  card,
  code,
  empty,
  facts,
  heading,
  link,
  stateBadge,
  stats,
  tabs,
} from "../widgets.js";
import { purposeOf, simpleClass } from "./connector-classes.js";
import { offsetsTab } from "./connector-offsets.js";
import { skippedTab } from "./connector-skipped.js";

/** @import { Child } from "../dom.js" */
/** @import { View } from "../view.js" */
/**
 * @typedef {{state: string, worker_id: string, trace?: string, failures?: number, last_failure?: string,
 *   restart_at_ms?: number, last_progress_ms?: number, records?: Record<string, number>,
 *   lag?: {records?: number, bytes?: number}, warnings?: {kind: string, message: string}[]}} Job
 * @typedef {{name: string, type: string, delivery?: string, owner?: string, editor?: string, connector: Job,
 *   tasks: (Job & {id: number})[]}} Status
 * @typedef {{status: Status, info: {config: Record<string, string>}}} Connector
 */

/** The kind of warning with which a worker pauses what its owner may no longer do. */
const MISSING_PERMISSION = "missing_permission";
/** The kind of warning of a task that runs, and makes no progress. */
const STALLED_INPUT = "stalled_input";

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
          " on the broker to a worker's REST API. On a secure cluster, let a worker join with a token instead.",
        )
      : !view.session.connector_operations.includes("Describe") &&
        empty(
          "You do not have access to this",
          "It needs the permission Describe on a connector, or DescribeConfigs on the cluster.",
        );
  if (obstacle()) view.show(() => [heading("Connectors"), h("div", { class: "card" }, obstacle())]);
  return Boolean(obstacle());
}

/**
 * @param {AbortSignal} [signal]
 * @returns {Promise<Connector[]>}
 */
export async function listConnectors(signal) {
  const body = { method: "GET", target: "/connectors?expand=status&expand=info" };
  return Object.values(await call("POST", "connect", { body, signal }));
}

/**
 * Whether to offer changes of a connector, or without a name the creation of one.
 * @param {View} view
 * @param {string} [name]
 */
export async function mayAlterConnector(view, name) {
  if (!view.may("Alter", view.session.connector_operations)) return false;
  if (name === undefined || view.may("AlterConfigs")) return true;

  const [mayAlter = true] = await allowed([["Alter", `connector:${name}`]]);
  return mayAlter;
}

/**
 * @param {string} name
 * @returns {Promise<string[]>}
 */
export async function topicsOf(name) {
  return Object.values(await forward("connect", "GET", path`/connectors/${name}/topics`))[0]?.topics ?? [];
}

/**
 * A connector whose task has failed, lacks a permission or is stalled does not work, although its own state is RUNNING.
 * @param {Status} status
 */
export function stateOf(status) {
  const { connector, tasks } = status;
  if (tasks.some((task) => task.state === "FAILED")) return "FAILED";
  if (connector.state !== "RUNNING") return connector.state;
  if (messagesOf(status, MISSING_PERMISSION).length > 0) return "PAUSED";
  return messagesOf(status, STALLED_INPUT).length > 0 ? "STALLED" : "RUNNING";
}

/**
 * Why a connector does not work. It is empty for one that does.
 * @param {Status} status
 */
export function problems(status) {
  return [...causes(status), ...messagesOf(status, MISSING_PERMISSION), ...messagesOf(status, STALLED_INPUT)];
}

/** @param {View} view */
export async function connectorsPage(view) {
  if (showsObstacle(view)) return;
  const list = await view.poll(listConnectors);
  const mayCreate = await mayAlterConnector(view);
  const create = () =>
    mayCreate && h("a", { class: "button primary", href: address(["connector-form"]) }, "Create connector");
  view.show(() => [
    heading("Connectors", { actions: create() }),
    h(
      "div",
      { class: "card" },
      table(view, {
        id: "connectors",
        rows: list.data,
        text: ({ status }) => `${status.name} ${status.owner ?? ""}`,
        none: empty("No connectors", "A connector moves data between topics and another system."),
        columns: [
          { name: "Name", cell: (it) => link("connectors", it.status.name), sort: (it) => it.status.name },
          { name: "State", cell: (it) => stateBadges(it.status), sort: (it) => stateOf(it.status) },
          { name: "Type", cell: (it) => it.status.type, sort: (it) => it.status.type },
          { name: "Purpose", cell: (it) => purposeOf(it.info.config["connector.class"]) },
          ...ownerColumn(list.data, (it) => it.status.owner),
          { name: "Tasks running", kind: "number", cell: (it) => running(it.status) },
          { name: "Problem", kind: "text", cell: (it) => problems(it.status)[0] },
        ],
      }),
    ),
  ]);
}

/**
 * @param {View} view
 * @param {string} name
 * @param {string} [tab]
 */
export async function connectorPage(view, name, tab = "overview") {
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

  const mayAlter = await mayAlterConnector(view, name);
  /** @type {(status: Status) => Child} */
  let content = () => overview(...connector.data);
  if (tab === "offsets") content = await offsetsTab(view, name, mayAlter);
  if (tab === "skipped") content = await skippedTab(view, name, connector.data[1]);

  view.show(() => {
    const [status] = connector.data;
    const isHalted = ["PAUSED", "STOPPED"].includes(status.connector.state);
    return [
      heading(name, {
        parent: ["Connectors", "connectors"],
        status: stateBadges(status),
        actions: mayAlter && [
          isHalted ? change("Resume", "PUT", "/resume") : change("Pause", "PUT", "/pause"),
          status.connector.state !== "STOPPED" && change("Stop", "PUT", "/stop"),
          change("Restart", "POST", "/restart?includeTasks=true"),
          button("Delete", () => deleteDialog(view, status), { class: "danger" }),
          h("a", { class: "button primary", href: address(["connector-form", name]) }, "Edit"),
        ],
      }),
      h(
        "div",
        { class: "page" },
        causes(status).map((it) => banner("bad", h("strong", {}, "Cause of failure"), code(it))),
        warnings(status).map(({ kind, message }) =>
          banner("warning", kind === MISSING_PERMISSION && h("strong", {}, "Missing permission: "), message),
        ),
      ),
      tabs(["connectors", name], { overview: "Overview", offsets: "Offsets", skipped: "Skipped records" }, tab),
      h("div", { class: "page" }, content(status)),
    ];
  });
}

/**
 * @param {Status} status
 * @param {Record<string, string>} config
 * @param {string[]} topics
 */
function overview(status, config, topics) {
  const kind = config["connector.class"];
  return [
    stats([
      ["Purpose", purposeOf(kind), `${status.type} · ${simpleClass(kind)}`],
      ["Owner", status.owner ?? "None", status.editor && `last edited by ${status.editor}`],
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
  const all = [connector, ...tasks].flatMap((job) => job.warnings ?? []);
  return [...new Map(all.map((warning) => [warning.message, warning])).values()];
}

/**
 * @param {Status} status
 * @param {string} wanted A kind of warning.
 */
function messagesOf(status, wanted) {
  return warnings(status).flatMap(({ kind, message }) => (kind === wanted ? [message] : []));
}

/** @param {Status} status */
function stateBadges(status) {
  const { length } = warnings(status);
  return [stateBadge(stateOf(status)), length > 0 && badge(counted(length, "warning"), "warning")];
}

/** @param {Status} status */
function taskTable({ tasks }) {
  return grid(
    "Tasks",
    [
      { name: "Task", cell: (it) => h("strong", {}, it.id) },
      {
        name: "State",
        cell: (it) => [
          stateBadge(it.state),
          Boolean(it.restart_at_ms) && h("small", {}, `Restarts at ${dateAndTime(it.restart_at_ms)}`),
        ],
      },
      { name: "Worker", cell: (it) => it.worker_id },
      lagColumn("Lag in records", (it) => it.lag?.records),
      numbers("Skipped", (it) => it.records?.skipped),
      numbers("Ignored", (it) => it.records?.ignored),
      numbers("Failures", (it) => it.failures ?? 0),
      { name: "Last progress", cell: (it) => dateAndTime(it.last_progress_ms) },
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
