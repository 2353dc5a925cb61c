// The persistent queries of the SQL servers.

import { allowed, call } from "../api.js";
import { confirm, dialog, perform } from "../dialog.js";
import { h } from "../dom.js";
import { count } from "../format.js";
import { highlighted } from "../sql/editor.js";
import { quoted } from "../sql/tokens.js";
import { ownerColumn, table } from "../table.js";
import { badge, banner, button, code, empty, link, stateBadge } from "../widgets.js";

/** @import { View } from "../view.js" */
/**
 * @typedef {{id: string, state: string, queryString: string, sinks: string[], sinkKafkaTopics: string[],
 *   droppedRecords?: Record<string, number>, stalled?: string | null, problems?: string[], owner?: string | null,
 *   suspended?: string | null, isManaged?: boolean, continueWith?: string | null,
 *   stoppedAt?: {topic: string, partition: number, offset: number} | null}} Query
 */

/**
 * @param {string} sql
 * @param {AbortSignal} [signal]
 * @returns {Promise<any[]>}
 */
export function execute(sql, signal) {
  return call("POST", "sql", { body: { sql }, signal });
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<Query[]>}
 */
export async function listQueries(signal) {
  const [{ queries }] = await execute("SHOW QUERIES;", signal);
  return queries;
}

/**
 * The queries, each with whether to offer its changes.
 * @param {View} view
 */
export async function listManagedQueries(view) {
  const queries = await listQueries(view.signal);
  if (view.session.is_read_only) return queries;
  if (view.may("AlterConfigs")) return queries.map((query) => ({ ...query, isManaged: true }));

  const [mayAlter, mayWrite] = await Promise.all([
    allowed(queries.map(({ sinks }) => ["Alter", `query:${sinks[0]}`])),
    allowed(queries.map(({ sinkKafkaTopics }) => ["Write", sinkKafkaTopics[0] ?? ""])),
  ]);
  return queries.map((query, index) => ({ ...query, isManaged: mayAlter[index] || (mayWrite[index] ?? true) }));
}

/** @param {Query[]} queries */
export function problemBanner(queries) {
  const lines = queries.flatMap(({ id, problems = [] }) => problems.map((text) => h("p", {}, `${id}: ${text}`)));
  return lines.length > 0 && banner("warning", h("div", {}, lines));
}

/** @param {Query} query */
export function queryState({ state, stalled, suspended, continueWith }) {
  if (suspended) return badge("Paused: missing permission", "warning");
  if (continueWith && state === "ERROR") return badge("Stopped at a record", "bad");
  return stalled && state === "RUNNING" ? badge("Stalled", "bad") : stateBadge(state);
}

/** @param {Query} query */
function droppedBadges({ droppedRecords = {} }) {
  const reasons = Object.entries(droppedRecords).filter(([, records]) => records > 0);
  if (reasons.length === 0) return h("span", { class: "muted" }, "None");
  return reasons.map(([reason, records]) =>
    h("div", {}, badge(`${count(records)} ${reason.replaceAll("_", " ")}`, "warning")),
  );
}

/**
 * @param {View} view
 * @param {Query[]} rows
 */
export function queryTable(view, rows) {
  const statement = (/** @type {string} */ verb, /** @type {Query} */ { id }) => execute(`${verb} ${quoted(id)};`);
  const explain = (/** @type {Query} */ it) =>
    perform(view, "", async () => {
      const [
        {
          queryDescription: { executionPlan, queryErrors },
        },
      ] = await statement("EXPLAIN ANALYZE", it);
      const content = () => [
        queryErrors[0] && banner("bad", queryErrors[0].errorMessage),
        code(highlighted(it.queryString)),
        code(executionPlan),
      ];
      dialog(view, { title: it.id, isWide: true, content, actions: () => [] });
    });
  const terminate = (/** @type {Query} */ it) =>
    confirm(view, {
      verb: "Terminate",
      noun: "query",
      name: it.id,
      losesData: true,
      consequence: `It stops for good, and its state is deleted. The topic ${it.sinkKafkaTopics.join(", ")} stays.`,
      run: async () => (await statement("TERMINATE", it), `Terminated ${it.id}.`),
    });
  const proceed = (/** @type {Query} */ { id, continueWith, stoppedAt }) =>
    continueWith &&
    button(stoppedAt ? "Skip record" : "Use dead letters", () =>
      perform(view, `${id} continues.`, () => execute(continueWith)),
    );
  const actions = (/** @type {Query} */ it) => {
    const verb = it.state === "PAUSED" ? "Resume" : "Pause";
    return [
      button("Explain", () => explain(it)),
      it.isManaged && proceed(it),
      it.isManaged && button(verb, () => perform(view, `${verb}d ${it.id}.`, () => statement(verb, it))),
      it.isManaged && button("Terminate", () => terminate(it), { class: "danger" }),
    ];
  };
  return table(view, {
    id: "queries",
    rows,
    text: ({ id, owner }) => `${id} ${owner ?? ""}`,
    none: empty("No persistent queries", "CREATE STREAM or CREATE TABLE … AS SELECT starts one."),
    columns: [
      { name: "Id", cell: (it) => h("span", { class: "name" }, it.id), sort: (it) => it.id },
      { name: "State", cell: queryState, sort: (it) => it.state },
      ...ownerColumn(rows, (it) => it.owner),
      { name: "Dropped", cell: droppedBadges },
      { name: "Writes to", cell: (it) => it.sinkKafkaTopics.map((topic) => link("topics", topic)) },
      { name: "Statement", kind: "text", cell: (it) => h("code", {}, it.queryString) },
      { name: "Actions", kind: "actions", cell: actions },
    ],
  });
}
