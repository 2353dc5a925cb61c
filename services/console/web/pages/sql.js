// An editor for statements, their results as they arrive, and the persistent queries.

import { messageOf, stream } from "../api.js";
import { confirm } from "../dialog.js";
import { h } from "../dom.js";
import { saveCsv } from "../export.js";
import { count, counted, UNKNOWN } from "../format.js";
import { Editor } from "../sql/editor.js";
import { quoted } from "../sql/tokens.js";
import { grid, table } from "../table.js";
import { timestamp } from "../time.js";
import { badge, banner, button, card, checkbox, code, empty, heading, json, link, valuesOf } from "../widgets.js";
import { execute, listManagedQueries, problemBanner, queryTable } from "./queries.js";

/** @import { View } from "../view.js" */
/** @import { Query } from "./queries.js" */
/**
 * @typedef {{name: string, schema: {text?: string, type: string, fields?: Field[] | null}}} Field
 * @typedef {{name: string, type: string, topic: string, fields: Field[], readQueries: Query[],
 *   writeQueries: Query[]}} Source
 */

/** A push query shows this many of its newest rows, and any other query is stopped after so many. */
const PUSHED_ROWS_MAX = 100;
const ROWS_MAX = 10_000;
const COMMENTS = /'(?:[^']|'')*'|--.*|\/\*[^]*?\*\//g;

/** The streams and tables, and the queries between them. */
export async function catalog() {
  const lists = await Promise.all(["DESCRIBE STREAMS;", "DESCRIBE TABLES;"].map((sql) => execute(sql)));
  /** @type {Source[]} */
  const sources = lists.flatMap(([it]) => it.sourceDescriptions);
  return { sources };
}

class Run {
  /** @type {string[]} */
  columns = [];
  /** @type {string[]} */
  types = [];
  /** @type {unknown[][]} */
  rows = [];
  /** @type {any[]} */
  entities = [];
  /** @type {string[]} */
  warnings = [];
  received = 0;
  progress = "";
  problem = "";
  isRunning = true;
  stopper = new AbortController();

  /**
   * @param {View} view
   * @param {string} sql
   * @param {boolean} fromStart
   * @param {"postgres"} [dialect]
   */
  async start(view, sql, fromStart, dialect) {
    const [bare, signal] = [sql.replace(COMMENTS, " "), AbortSignal.any([this.stopper.signal, view.signal])];
    this.isPush = !dialect && /\bEMIT\b|^\s*PRINT\b/i.test(bare);
    try {
      if (dialect || /^[\s(]*(SELECT|WITH|PRINT)\b/i.test(bare)) {
        for await (const line of stream("query", { sql, from_start: fromStart, dialect }, signal)) {
          this.#take(line);
          view.updateSoon();
        }
      } else {
        this.entities = await execute(sql);
        this.warnings = this.entities.flatMap((entity) => entity.warnings ?? []).map((warning) => warning.message);
      }
    } catch (error) {
      if (!signal.aborted) this.problem = messageOf(error);
    }
    this.isRunning = false;
    await view.refresh();
  }

  /** @param {any} line */
  #take(line) {
    if (Array.isArray(line) || line.deleted) this.#add(line.deleted ?? line);
    else if (line.columnNames) Object.assign(this, { columns: line.columnNames, types: line.columnTypes });
    else if (line.warning) this.warnings = [...this.warnings.slice(-4), line.warning];
    else if (line.progress?.[1])
      this.progress = `, ${Math.floor((100 * line.progress[0]) / line.progress[1])} % scanned`;
  }

  /** @param {unknown[]} row */
  #add(row) {
    if (this.isPush) {
      this.rows = [row, ...this.rows.slice(0, PUSHED_ROWS_MAX - 1)];
    } else if (this.rows.length < ROWS_MAX) {
      this.rows.push(row);
    } else {
      this.warnings = [`The query was stopped after ${count(ROWS_MAX)} rows.`];
      return this.stopper.abort();
    }
    this.received++;
  }
}

/** @param {View} view */
export async function sqlPage(view) {
  if (!view.session.has_sql) {
    const advice = () => [
      "Set ",
      h("code", {}, "http.console.sql.url"),
      " on the broker to a SQL server's REST API. On a secure cluster, let a server join with a token instead.",
    ];
    return view.show(() => [heading("SQL"), h("div", { class: "card" }, empty("SQL is not configured", advice()))]);
  }
  const [known, queries] = await Promise.all([view.poll(catalog), view.poll(() => listManagedQueries(view))]);
  const functions = view.watch(() => execute("SHOW FUNCTIONS;", view.signal), { isOnce: true });
  const editor = new Editor(view, view.param("sql"), () => ({
    sources: known.data.sources,
    queries: queries.data,
    functions: functions.data?.[0].functions ?? [],
  }));

  const dialect = () => (view.param("dialect") === "postgres" ? "postgres" : undefined);
  const switchDialect = () => view.set({ dialect: dialect() ? "" : "postgres" });

  /** @type {Run | undefined} */
  let run;
  // A statement in the address is only shown, since anybody can send a link.
  const start = (/** @type {HTMLFormElement} */ form) => {
    const { sql, fromStart } = valuesOf(form);
    const begin = () => {
      run?.stopper.abort();
      run = new Run();
      // A connector's statement may have a password.
      view.set({ sql: /\bCONNECTOR\b/i.test(sql) ? "" : sql, "rows.page": "" });
      run.start(view, sql, Boolean(fromStart), dialect());
    };
    const destructive = sql.replace(COMMENTS, " ").match(/(?<=^|;)\s*(DROP|TERMINATE)\b[^;]*/gi);
    if (!destructive || dialect() || view.session.is_read_only) return begin();
    const [name, consequence] = [
      destructive.map((it) => it.trim()).join("; "),
      "What it names is removed for all users. DELETE TOPIC also deletes the records.",
    ];
    confirm(view, { verb: "Run", noun: "statement", name, consequence, run: async () => (begin(), "Submitted.") });
  };
  const onsubmit = (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => (
    event.preventDefault(),
    start(event.target)
  );
  view.show(() => [
    heading("SQL"),
    h(
      "div",
      { class: "workbench" },
      h(
        "div",
        { class: "page" },
        h(
          "form",
          { class: "card editor", onsubmit },
          editor.render(),
          h(
            "div",
            { class: "toolbar" },
            h("button", { class: "primary" }, "Run"),
            run?.isRunning && button("Stop", () => run?.stopper.abort()),
            h("span", { class: "muted grow" }, "Ctrl+Enter runs · Ctrl+Space suggests · Tab completes"),
            checkbox("Start push queries at the oldest record", "fromStart", { disabled: Boolean(dialect()) }),
            checkbox("PostgreSQL's dialect", "dialect", { checked: Boolean(dialect()), onchange: switchDialect }),
          ),
        ),
        run
          ? result(view, run)
          : h(
              "div",
              { class: "card" },
              empty("No result yet", "With EMIT CHANGES, a SELECT shows rows as they arrive."),
            ),
      ),
      card(
        "Streams and tables",
        sourceList(known.data.sources, (source) => editor.replaceAll(firstQuery(source, dialect()))),
      ),
    ),
    problemBanner(queries.data),
    card("Persistent queries", queryTable(view, queries.data)),
  ]);
}

/**
 * @param {View} view
 * @param {Run} run
 */
function result(view, { columns, types, rows, entities, warnings, received, progress, problem, isRunning, isPush }) {
  const text = (/** @type {unknown} */ value) =>
    value === null ? null : typeof value === "object" ? JSON.stringify(value) : String(value);
  const summary = isRunning
    ? `Running: ${counted(received, "row")}${progress}`
    : columns.length
      ? counted(received, "row")
      : "";
  const cells = columns.map((name, at) => ({
    name,
    kind: typeof rows[0]?.[at] === "number" ? /** @type {const} */ ("number") : undefined,
    cell: (/** @type {unknown[]} */ row) =>
      (types[at] === "TIMESTAMP" ? zoned(text(row[at])) : text(row[at])) ?? h("span", { class: "muted" }, "null"),
  }));
  return card(
    "Result",
    h(
      "div",
      { class: "result", "data-state": isRunning ? "running" : "done" },
      Boolean(problem) && banner("bad", code(problem)),
      warnings.length > 0 &&
        banner(
          "warning",
          warnings.map((it) => h("p", {}, it)),
        ),
      columns.length > 0
        ? table(view, {
            id: "rows",
            rows,
            columns: cells,
            none: empty(isRunning ? "Waiting for rows" : "No rows", "EXPLAIN ANALYZE shows where records are dropped."),
          })
        : entities.length > 0
          ? entities.map(entity)
          : !problem && empty(isRunning ? "Running" : "Done"),
    ),
    [
      h("span", { class: "muted" }, summary, isPush && received > rows.length && `, the newest ${rows.length} shown`),
      rows.length > 0 && button("Export CSV", () => saveCsv("result", [columns, ...rows.map((row) => row.map(text))])),
    ],
  );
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

/**
 * @param {{name: string, type: string}} source
 * @param {"postgres"} [dialect]
 */
function firstQuery({ name, type }, dialect) {
  if (!dialect) return `SELECT * FROM ${quoted(name)} ${type === "STREAM" ? "EMIT CHANGES" : "LIMIT 100"};`;

  const folded = name === name.toUpperCase() ? name.toLowerCase() : name;
  return `SELECT * FROM "${folded.replaceAll('"', '""')}" LIMIT 100;`;
}

/**
 * @param {Source[]} sources
 * @param {(source: {name: string, type: string}) => void} edit
 */
function sourceList(sources, edit) {
  return h(
    "div",
    { class: "sources" },
    sources.map(({ name, type, topic, fields }) =>
      h(
        "details",
        {},
        h("summary", {}, h("span", { class: "name grow" }, name), badge(type.toLowerCase())),
        h(
          "ul",
          {},
          fields.map((it) => h("li", {}, h("code", {}, it.name), h("small", {}, it.schema.text ?? it.schema.type))),
        ),
        h(
          "p",
          {},
          button("Query", () => edit({ name, type })),
          " ",
          link("topics", topic),
        ),
      ),
    ),
  );
}
