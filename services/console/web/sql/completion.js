// Suggests what may stand at the caret, from the tokens around it.

import { KEYWORDS, quoted, tokenize, unquoted } from "./tokens.js";

/** @import { Field, Source } from "../pages/sql.js" */
/** @import { Token } from "./tokens.js" */
/**
 * @typedef {{sources: Source[], queries: {id: string}[], functions: {name: string}[]}} Vocabulary
 * @typedef {{label: string, detail: string, text: string}} Suggestion
 * @typedef {{start: number, end: number, suggestions: Suggestion[]}} Completion What replaces a range of the text.
 */

const SUGGESTIONS_MAX = 50;
const STATEMENTS = `SELECT SHOW CREATE DESCRIBE EXPLAIN INSERT PRINT ALTER ASSERT DEFINE DROP LIST PAUSE RESUME SET
  TERMINATE UNDEFINE UNSET WITH`.split(/\s+/);
const PSEUDO_COLUMNS = ["ROWTIME", "ROWPARTITION", "ROWOFFSET", "WINDOWSTART", "WINDOWEND"];

/**
 * @param {string} sql
 * @param {number} caret
 * @param {Vocabulary} vocabulary
 * @returns {Completion}
 */
export function complete(sql, caret, vocabulary) {
  const tokens = tokenize(sql);
  const current = tokens.findLast((token) => token.start < caret);
  const word = current && !["space", "symbol"].includes(current.kind) ? current : undefined;
  const start = word?.start ?? caret;
  if (word && ["comment", "string", "number"].includes(word.kind)) return { start, end: caret, suggestions: [] };

  const statement = statementAt(tokens, start);
  const words = statement.map((token) => unquoted(token.text));
  const before = words.filter((_, position) => statement[position].start < start);
  const prefix = unquoted(sql.slice(start, caret)).toUpperCase();

  const matching = candidates(before, words, vocabulary).filter(({ label }) => label.toUpperCase().startsWith(prefix));
  const distinct = new Map(matching.map((suggestion) => [suggestion.text, suggestion]));
  return { start, end: caret, suggestions: [...distinct.values()].slice(0, SUGGESTIONS_MAX) };
}

/**
 * The tokens between the semicolons around a position, without spaces and comments.
 * @param {Token[]} tokens
 * @param {number} position
 */
function statementAt(tokens, position) {
  const previous = tokens.findLastIndex(({ text, start }) => text === ";" && start < position);
  const next = tokens.findIndex(({ text, start }) => text === ";" && start >= position);
  return tokens
    .slice(previous + 1, next < 0 ? undefined : next)
    .filter(({ kind }) => kind !== "space" && kind !== "comment");
}

/**
 * The likeliest come first.
 * @param {string[]} before The statement's words before the one that is completed.
 * @param {string[]} words All its words.
 * @param {Vocabulary} vocabulary
 * @returns {Suggestion[]}
 */
function candidates(before, words, { sources, queries, functions }) {
  const scope = sourcesIn(words, sources);
  // The select list is typed before its FROM.
  const fields = (scope.size ? [...scope.values()] : sources).flatMap((source) => source.fields);
  const sourceNames = sources.map(({ name, type }) => named(name, type.toLowerCase()));
  const queryIds = queries.map(({ id }) => named(id, "query"));

  switch (before.at(-1)) {
    case undefined:
      return STATEMENTS.map(keyword);
    case "FROM":
    case "JOIN":
    case "INTO":
      return before[0] === "PRINT" ? [keyword("BEGINNING")] : sourceNames;
    case "DESCRIBE":
      return [...sourceNames, ...["STREAMS", "TABLES", "FUNCTION", "CONNECTOR"].map(keyword)];
    case "PAUSE":
    case "RESUME":
    case "TERMINATE":
      return queryIds;
    case "EXPLAIN":
    case "ANALYZE":
      return [...queryIds, ...["ANALYZE", "SELECT", "CREATE", "INSERT"].map(keyword)];
    case ".":
    case "->":
      return fieldsAfter(before, scope, fields).map(column);
    default:
      return [
        ...fields.map(column),
        ...[...KEYWORDS].map(keyword),
        ...functions.map(({ name }) => ({ label: name, detail: "function", text: `${name}(` })),
        ...sourceNames,
        ...PSEUDO_COLUMNS.map((name) => named(name, "pseudo column")),
      ];
  }
}

/**
 * The streams and tables that a statement names, by their names and aliases.
 * @param {string[]} words
 * @param {Source[]} sources
 */
function sourcesIn(words, sources) {
  /** @type {Map<string, Source>} */
  const scope = new Map();
  for (const [position, word] of words.entries()) {
    if (!["FROM", "JOIN", "INTO", ","].includes(word)) continue;
    const [name, next, afterNext] = words.slice(position + 1, position + 4);
    const source = sources.find((known) => known.name === name);
    if (source) scope.set(name, source).set(next === "AS" ? afterNext : next, source);
  }
  return scope;
}

/**
 * The fields that may follow a path such as `o.address->`.
 * @param {string[]} before
 * @param {Map<string, Source>} scope
 * @param {Field[]} unqualified
 * @returns {Field[]}
 */
function fieldsAfter(before, scope, unqualified) {
  const [name, separator] = before.slice(-2);
  if (separator === ".") return scope.get(name)?.fields ?? [];
  if (separator !== "->") return unqualified;

  const struct = fieldsAfter(before.slice(0, -2), scope, unqualified).find((field) => field.name === name);
  return struct?.schema.fields ?? [];
}

/** @param {Field} field */
function column({ name, schema }) {
  return named(name, schema.type);
}

/**
 * @param {string} name
 * @param {string} detail
 */
function named(name, detail) {
  return { label: name, detail, text: quoted(name) };
}

/** @param {string} word */
function keyword(word) {
  return { label: word, detail: "keyword", text: word };
}
