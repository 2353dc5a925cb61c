// What the brokers, Connect and SQL create for themselves. Lists hide it until the user asks for it.
//
// Kafka's protocol marks only the brokers' own topics as internal, so all of it is recognised by its name.

import { count } from "./format.js";
import { checkbox } from "./widgets.js";

/** @import { View } from "./view.js" */

/** The storage topics of Connect's default group, `connect`. Kafka's sample configuration has the same names. */
const CONNECT_TOPICS = ["connect-configs", "connect-offsets", "connect-status"];
/** The transactional ids of Connect: `connect-cluster-GROUP`, and `connect-CONNECTOR-TASK` in the default group. */
const CONNECT_TRANSACTION = /^connect-(cluster-.+|.+-\d+)$/;

/**
 * Must agree with `is_internal` in topics.rs, by which the first page counts.
 * @param {string} name
 */
export function isInternalTopic(name) {
  return name.startsWith("_") || name.endsWith("ksql_processing_log") || CONNECT_TOPICS.includes(name);
}

/**
 * A redrive keeps its position in the share group `GROUP.redrive`.
 * @param {string} name
 * @param {string} [type] If it is unknown, the name decides.
 */
export function isInternalGroup(name, type = "share") {
  return name.startsWith("_") || (type === "share" && name.endsWith(".redrive"));
}

/** @param {string} id */
export function isInternalTransaction(id) {
  return id.startsWith("_") || CONNECT_TRANSACTION.test(id);
}

/**
 * The rows to list: all of them if the switch is on.
 * @template T
 * @param {View} view
 * @param {T[]} rows
 * @param {(row: T) => boolean} isHidden
 */
export function visibleRows(view, rows, isHidden) {
  return view.param("internal") ? rows : rows.filter((row) => !isHidden(row));
}

/**
 * The switch that shows the internal rows of a page.
 * @param {View} view
 * @param {unknown[]} internalRows
 */
export function internalSwitch(view, internalRows) {
  const onchange = (/** @type {{target: HTMLInputElement}} */ event) =>
    view.set({ internal: event.target.checked ? "1" : "" });
  const label = `Show internal (${count(internalRows.length)})`;
  return checkbox(label, "internal", { checked: Boolean(view.param("internal")), onchange });
}
