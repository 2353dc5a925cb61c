// Runs the statements of a script one after the other, and keeps a result for each.
//
// Queries and other statements have different routes, and the server keeps no session. So, like the SQL shell, the page
// divides the script itself, and sends what `SET` and `DEFINE` have assigned with every statement.

import { call, lines, messageOf, parseLine } from "../api.js";
import { count, jsonChildren } from "../format.js";
import { tokenize } from "./tokens.js";

/** @import { View } from "../view.js" */
/** @import { Token } from "./tokens.js" */
/** @typedef {{text: string, line: number}} Statement */
/** @typedef {{fromStart: boolean, dialect?: "postgres"}} Options */

export const RESET_PROPERTY = "auto.offset.reset";
/** A push query shows this many of its newest rows. */
const PUSHED_ROWS_MAX = 100;
/** The most rows of all other queries of a script together. */
const ROWS_MAX = 10_000;

/** What `SET` and `DEFINE` have assigned. */
export class Settings {
  /** @type {Map<string, string>} */
  properties = new Map();
  /** @type {Map<string, string>} */
  variables = new Map();

  clear() {
    this.properties.clear();
    this.variables.clear();
  }

  /**
   * The tokens of a statement as the server parses it, which is with its variables replaced.
   * @param {string} text
   */
  tokensOf(text) {
    const substituted = text.replace(/\$\$\{|\$\{([\p{L}\p{N}_]+)\}/gu, (whole, name) =>
      name === undefined ? "${" : (this.variables.get(name.toUpperCase()) ?? whole),
    );
    return tokenize(substituted).filter(isSignificant);
  }

  /**
   * Applies a statement that the server has accepted, if it is one that assigns.
   * @param {Token[]} tokens
   */
  apply([verb, ...rest]) {
    const assignment = rest.filter(({ text }) => text !== ";");
    const equals = assignment.findIndex(({ text }) => text === "=");
    const name = literal(equals < 0 ? assignment : assignment.slice(0, equals));
    const value = literal(assignment.slice(equals + 1));
    const property = name.replace(/^ksql\.streams\./, "");

    switch (verb?.text.toUpperCase()) {
      case "SET":
        return void this.properties.set(property, value);
      case "UNSET":
        return void this.properties.delete(property);
      case "DEFINE":
        return void this.variables.set(name.toUpperCase(), value);
      case "UNDEFINE":
        return void this.variables.delete(name.toUpperCase());
    }
  }

  /**
   * The fields of a request.
   * @param {Record<string, string>} [defaults] For properties that are not set.
   */
  fields(defaults = {}) {
    return {
      properties: { ...defaults, ...Object.fromEntries(this.properties) },
      variables: Object.fromEntries(this.variables),
    };
  }
}

export class Result {
  /** @type {"waiting" | "running" | "done" | "stopped" | "failed"} */
  state = "waiting";
  /** @type {string[]} */
  columns = [];
  /** @type {string[]} */
  types = [];
  /** @type {(string | null)[][]} */
  rows = [];
  /** @type {any[]} */
  entities = [];
  /** @type {string[]} */
  warnings = [];
  received = 0;
  progress = "";
  problem = "";
  isQuery = false;
  isPush = false;

  /** @param {Statement} statement */
  constructor(statement) {
    this.statement = statement;
  }

  /**
   * Takes a line of a query's response. Rows are not parsed, which would change the digits of a DECIMAL.
   * @param {string} text
   * @param {number} rowsMax
   * @returns {boolean} False if the query has more rows than that.
   */
  take(text, rowsMax) {
    if (text.startsWith("[")) return this.#add(text, rowsMax);

    const line = parseLine(text);
    if (line.deleted) return this.#add(jsonChildren(text).deleted, rowsMax);
    if (line.columnNames) Object.assign(this, { columns: line.columnNames, types: line.columnTypes });
    if (line.warning) this.warnings = [...this.warnings.slice(-4), line.warning];
    if (line.progress?.[1]) this.progress = `, ${Math.floor((100 * line.progress[0]) / line.progress[1])} % scanned`;
    return true;
  }

  /**
   * @param {string} array
   * @param {number} rowsMax
   */
  #add(array, rowsMax) {
    const row = Object.values(jsonChildren(array)).map((cell) => (/^("|null$)/.test(cell) ? JSON.parse(cell) : cell));
    if (this.isPush) {
      this.rows = [row, ...this.rows.slice(0, PUSHED_ROWS_MAX - 1)];
    } else if (this.rows.length < rowsMax) {
      this.rows.push(row);
    } else {
      this.warnings = [`The query was stopped, since a page holds ${count(ROWS_MAX)} rows.`];
      return false;
    }
    this.received++;
    return true;
  }
}

export class Script {
  isRunning = true;
  #stopper = new AbortController();
  #rowsLeft = ROWS_MAX;
  /** The number of its last change of the catalog. The next statement may reach another server, which waits for it. */
  #sequence = 0;

  /**
   * @param {View} view
   * @param {Settings} settings
   * @param {string} sql
   * @param {Options} options
   */
  constructor(view, settings, sql, options) {
    this.view = view;
    this.settings = settings;
    this.options = options;
    this.signal = AbortSignal.any([this.#stopper.signal, view.signal]);
    // PostgreSQL's dialect has other quotes, and takes one query.
    const statements = options.dialect ? [{ text: sql, line: 1 }] : split(sql);
    this.results = statements.map((statement) => new Result(statement));
  }

  /** Ends at the first statement that fails. */
  async run() {
    for (const result of this.results) {
      if (this.signal.aborted) break;
      result.state = "running";
      this.view.updateSoon();
      try {
        await this.#execute(result);
        result.state = "done";
      } catch (error) {
        const isStopped = result.isQuery && this.signal.aborted;
        result.state = isStopped ? "stopped" : "failed";
        result.problem = isStopped ? "" : messageOf(error);
        break;
      }
    }

    this.isRunning = false;
    this.view.update();
    await this.view.refresh();
  }

  /** Ends a query. Any other statement is awaited, since the server would execute it anyway. */
  stop() {
    this.#stopper.abort();
  }

  /** @param {Result} result */
  async #execute(result) {
    const { dialect, fromStart } = this.options;
    // The empty lines give the server's messages the script's line numbers.
    const sql = "\n".repeat(result.statement.line - 1) + result.statement.text;
    if (dialect) return this.#query(result, { sql, dialect });

    const tokens = this.settings.tokensOf(result.statement.text);
    const words = tokens.map(({ text }) => text.toUpperCase()).filter((word) => word !== "(");
    if (["SELECT", "WITH", "PRINT"].includes(words[0])) {
      result.isPush = words[0] === "PRINT" || words.includes("EMIT");
      const defaults = { [RESET_PROPERTY]: fromStart ? "earliest" : "latest" };
      return this.#query(result, { sql, sequence: this.#sequence, ...this.settings.fields(defaults) });
    }

    result.entities = await call("POST", "sql", { body: { sql, sequence: this.#sequence, ...this.settings.fields() } });
    const [entity] = result.entities;
    result.warnings = (entity?.warnings ?? []).map((/** @type {{message: string}} */ warning) => warning.message);
    this.#sequence = Math.max(this.#sequence, entity?.commandSequenceNumber ?? 0);
    // An assignment has an entity only if it has no effect.
    if (!entity) this.settings.apply(tokens);
  }

  /**
   * @param {Result} result
   * @param {object} body
   */
  async #query(result, body) {
    result.isQuery = true;
    for await (const text of lines("query", body, this.signal)) {
      if (!result.take(text, this.#rowsLeft)) break;
      this.view.updateSoon();
    }
    this.#rowsLeft = Math.max(0, this.#rowsLeft - result.rows.length);
  }
}

/**
 * Divides a script at the semicolons outside of quotes and comments.
 * @param {string} sql
 * @returns {Statement[]}
 */
export function split(sql) {
  /** @type {Statement[]} */
  const statements = [];
  /** @type {Statement | undefined} */
  let open;
  let line = 1;
  for (const token of tokenize(sql)) {
    if (!open && isSignificant(token) && token.text !== ";") {
      open = { text: "", line };
      statements.push(open);
    }
    if (open) open.text += token.text;
    if (token.text === ";") open = undefined;
    line += token.text.split("\n").length - 1;
  }
  return statements;
}

/** @param {Token} token */
function isSignificant({ kind }) {
  return kind !== "space" && kind !== "comment";
}

/**
 * The value of a string, a number or a word. A quote inside a string divides it into two tokens.
 * @param {Token[]} tokens
 */
function literal(tokens) {
  const text = tokens.map((token) => token.text).join("");
  return text.startsWith("'") ? text.slice(1, -1).replaceAll("''", "'") : text.toLowerCase();
}
