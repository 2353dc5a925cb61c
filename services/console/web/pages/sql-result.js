// The results of a script's statements.

import { h } from "../dom.js";
import { saveCsv } from "../export.js";
import { count, counted, UNKNOWN } from "../format.js";
import { grid, table } from "../table.js";
import { timestamp } from "../time.js";
import { badge, banner, button, card, code, empty, json } from "../widgets.js";

/** @import { Result, Script } from "../sql/script.js" */
/** @import { View } from "../view.js" */
/** @import { Tone } from "../widgets.js" */

/** Of a longer script, only the results around the last statement that was run are shown. */
const RESULTS_MAX = 200;
const STATEMENT_CHARS_MAX = 300;
const NUMERIC = /^(INT|BIGINT|DOUBLE|DECIMAL)/;

/** @type {Record<Result["state"], [string, Tone]>} */
const STATES = {
  waiting: ["Not run", "neutral"],
  running: ["Running", "neutral"],
  done: ["Done", "good"],
  stopped: ["Stopped", "warning"],
  failed: ["Failed", "bad"],
};

/**
 * @param {View} view
 * @param {Script} script
 */
export function scriptResults(view, { results, isRunning }) {
  if (results.length === 0) return card("Result", empty("The text has no statement"));
  if (results.length === 1) return card("Result", content(view, results[0], "rows"), tools(results[0]));

  const done = results.filter(({ state }) => state === "done").length;
  const first = Math.max(0, Math.min(done - RESULTS_MAX / 2, results.length - RESULTS_MAX));
  const shown = results.slice(first, first + RESULTS_MAX);
  const summary = [
    `${count(done)} of ${counted(results.length, "statement")} done.`,
    !isRunning && done > 0 && done < results.length && " They are not rolled back.",
    shown.length < results.length && ` Statements ${count(first + 1)} to ${count(first + shown.length)} are shown.`,
  ];
  return [
    banner(isRunning ? "neutral" : done < results.length ? "warning" : "good", summary),
    ...shown.map((result, index) => statementCard(view, result, first + index + 1)),
  ];
}

/**
 * @param {View} view
 * @param {Result} result
 * @param {number} number
 */
function statementCard(view, result, number) {
  const { statement, state, columns, entities, problem } = result;
  const hasOutput = columns.length > 0 || entities.length > 0 || Boolean(problem);
  return card(
    `Statement ${count(number)}, line ${count(statement.line)}`,
    [
      h("p", { class: "note" }, h("code", {}, statement.text.slice(0, STATEMENT_CHARS_MAX))),
      hasOutput && content(view, result, `rows-${number}`),
    ],
    [...tools(result), badge(...STATES[state])],
  );
}

/**
 * @param {View} view
 * @param {Result} result
 * @param {string} id Of its table.
 */
function content(view, { state, columns, types, rows, entities, warnings, problem }, id) {
  const isRunning = state === "waiting" || state === "running";
  const cells = columns.map((name, at) => ({
    name,
    kind: NUMERIC.test(types[at]) ? /** @type {const} */ ("number") : undefined,
    cell: (/** @type {(string | null)[]} */ row) =>
      (types[at] === "TIMESTAMP" ? zoned(row[at]) : row[at]) ?? h("span", { class: "muted" }, "null"),
  }));
  const none = empty(isRunning ? "Waiting for rows" : "No rows", "EXPLAIN ANALYZE shows where records are dropped.");

  return h(
    "div",
    { class: "result", "data-state": isRunning ? "running" : "done" },
    Boolean(problem) && banner("bad", code(problem)),
    warnings.length > 0 &&
      banner(
        "warning",
        warnings.map((warning) => h("p", {}, warning)),
      ),
    columns.length > 0
      ? table(view, { id, rows, columns: cells, none })
      : entities.length > 0
        ? entities.map(entity)
        : !problem && empty(isRunning ? "Running" : STATES[state][0]),
  );
}

/** @param {Result} result */
function tools({ state, columns, rows, received, progress, isQuery, isPush }) {
  const summary = state === "running" ? `Running: ${counted(received, "row")}${progress}` : counted(received, "row");
  const omission = isPush && received > rows.length && `, the newest ${rows.length} shown`;
  return [
    isQuery && state !== "failed" && h("span", { class: "muted" }, summary, omission),
    rows.length > 0 && button("Export CSV", () => saveCsv("result", [columns, ...rows])),
  ];
}

/** @param {string | null} utc A TIMESTAMP as the server writes it. */
function zoned(utc) {
  const shown = timestamp(Date.parse(`${utc}Z`));
  return utc && (shown === UNKNOWN ? `${utc} UTC` : shown);
}

/**
 * The result of a statement that is no query.
 * @param {any} it
 */
function entity(it) {
  const message = it.commandStatus?.message ?? it.queryDescription?.executionPlan ?? it.message;
  if (message) return code(String(message));
  const lists = Object.entries(it.sourceDescription ?? it).filter(
    ([name, value]) => name !== "warnings" && Array.isArray(value),
  );
  /** @type {Record<string, any>[] | undefined} */
  const rows = lists[0]?.[1];
  if (!rows) return json(JSON.stringify(it));
  const names = [...new Set(rows.flatMap((row) => Object.keys(row)))];
  const show = (/** @type {any} */ value) =>
    typeof value === "object" ? (value?.text ?? JSON.stringify(value)) : String(value ?? "");
  return rows.length
    ? grid(
        "Result",
        names.map((name) => ({ name, cell: (row) => show(row[name]) })),
        rows,
      )
    : empty("None");
}
