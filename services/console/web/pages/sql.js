// An editor for statements, their results as they arrive, and the persistent queries.

import { confirm } from "../dialog.js";
import { h } from "../dom.js";
import { Editor } from "../sql/editor.js";
import { RESET_PROPERTY, Script, Settings, split } from "../sql/script.js";
import { quoted } from "../sql/tokens.js";
import { badge, button, card, checkbox, empty, heading, link, valuesOf } from "../widgets.js";
import { execute, listManagedQueries, problemBanner, queryTable } from "./queries.js";
import { scriptResults } from "./sql-result.js";

/** @import { View } from "../view.js" */
/** @import { Query } from "./queries.js" */
/**
 * @typedef {{name: string, schema: {text?: string, type: string, fields?: Field[] | null}}} Field
 * @typedef {{name: string, type: string, topic: string, fields: Field[], readQueries: Query[],
 *   writeQueries: Query[]}} Source
 */

/** They last until the page is reloaded, also while the user looks at a topic. */
const settings = new Settings();

/** The streams and tables, and the queries between them. */
export async function catalog() {
  const lists = await Promise.all(["DESCRIBE STREAMS;", "DESCRIBE TABLES;"].map((sql) => execute(sql)));
  /** @type {Source[]} */
  const sources = lists.flatMap(([it]) => it.sourceDescriptions);
  return { sources };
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

  /** @type {Script | undefined} */
  let script;
  // A statement in the address is only shown, since anybody can send a link.
  const start = (/** @type {HTMLFormElement} */ form) => {
    const { sql, fromStart } = valuesOf(form);
    const begin = () => {
      script?.stop();
      script = new Script(view, settings, sql, { fromStart: Boolean(fromStart), dialect: dialect() });
      const pages = [...view.params.keys()].filter((name) => /^rows.*\.page$/.test(name));
      // A connector's statement may have a password.
      view.set({ sql: /\bCONNECTOR\b/i.test(sql) ? "" : sql, ...Object.fromEntries(pages.map((name) => [name, ""])) });
      script.run();
    };
    const destructive = split(sql).filter(({ text }) => /^(DROP|TERMINATE)\b/i.test(text));
    if (destructive.length === 0 || dialect() || view.session.is_read_only) return begin();
    const name = destructive.map(({ text }) => text.trim()).join(" ");
    const consequence = "What it names is removed for all users. DELETE TOPIC also deletes the records.";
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
            script?.isRunning && button("Stop", () => script?.stop()),
            h("span", { class: "muted grow" }, "Ctrl+Enter runs · Ctrl+Space suggests · Tab completes"),
            checkbox("Start push queries at the oldest record", "fromStart", {
              disabled: Boolean(dialect()) || settings.properties.has(RESET_PROPERTY),
            }),
            checkbox("PostgreSQL's dialect", "dialect", { checked: Boolean(dialect()), onchange: switchDialect }),
          ),
          !dialect() && settingsBar(view),
        ),
        script
          ? scriptResults(view, script)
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
 * What later statements get. The values of variables are left out, since they may be passwords.
 * @param {View} view
 */
function settingsBar(view) {
  const assigned = [
    ...Array.from(settings.properties, ([key, value]) => `${key} = ${value}`),
    ...Array.from(settings.variables.keys(), (name) => `\${${name}}`),
  ];
  const clear = () => {
    settings.clear();
    view.update();
  };
  return (
    assigned.length > 0 &&
    h(
      "div",
      { class: "toolbar" },
      h("span", { class: "muted grow" }, "In effect: ", h("code", {}, assigned.join(", "))),
      button("Clear", clear),
    )
  );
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
