// Splits SQL into tokens, also while it is incomplete.

/**
 * @typedef {"comment" | "string" | "number" | "keyword" | "function" | "name" | "space" | "symbol"} Kind
 * @typedef {{kind: Kind, text: string, start: number}} Token
 */

export const KEYWORDS = new Set(
  `ADD ADVANCE ALL ALTER ANALYZE AND ARRAY AS ASC ASSERT BEGINNING BETWEEN BIGINT BOOLEAN BY BYTES CASE CAST CHANGES
  COLUMN CONNECTOR CONNECTORS CREATE CROSS DATE DAY DAYS DECIMAL DEFINE DELETE DESC DESCRIBE DISTINCT DOUBLE DROP ELSE
  EMIT END ESCAPE EXISTS EXPLAIN EXTENDED FALSE FINAL FIRST FROM FULL FUNCTION FUNCTIONS GRACE GROUP HAVING HEADER
  HEADERS HOPPING HOUR HOURS IF IN INNER INSERT INT INTEGER INTERVAL INTO IS JOIN KAFKA_TOPIC KEY KEY_FORMAT LAST LEFT
  LIKE LIMIT LIST MAP MILLISECOND MILLISECONDS MINUTE MINUTES NOT NULL NULLS OFFSET ON OR ORDER OUTER PARTITION
  PARTITIONS PAUSE PERIOD PRIMARY PRINT PROPERTIES QUERIES REPLACE REPLICAS RESUME RETENTION RIGHT SAMPLE SCHEMA SECOND
  SECONDS SELECT SESSION SET SHOW SINK SIZE SOURCE STREAM STREAMS STRING STRUCT SUBJECT TABLE TABLES TERMINATE THEN
  TIME TIMEOUT TIMESTAMP TOPIC TOPICS TRUE TUMBLING TYPE TYPES UNDEFINE UNION UNSET VALUE_FORMAT VALUES VARCHAR
  VARIABLES WHEN WHERE WINDOW WITH WITHIN`.split(/\s+/),
);

/** @type {[Kind, RegExp][]} */
const RULES = [
  ["comment", /--[^\n]*|\/\*[^]*?(?:\*\/|$)/],
  ["string", /'[^']*'?/],
  ["number", /\d+(?:\.\d*)?(?:[eE][+-]?\d+)?/],
  ["function", /[A-Za-z_]\w*(?=\()/],
  ["name", /[A-Za-z_]\w*|`(?:[^`]|``)*`?|"(?:[^"]|"")*"?/],
  ["space", /\s+/],
  ["symbol", /->|[^]/],
];
const TOKEN = new RegExp(RULES.map(([, pattern]) => `(${pattern.source})`).join("|"), "gu");

/**
 * The texts of the tokens add up to the input.
 * @param {string} sql
 * @returns {Token[]}
 */
export function tokenize(sql) {
  return Array.from(sql.matchAll(TOKEN), (match) => {
    const [text, ...groups] = match;
    const [kind] = RULES[groups.findIndex(Boolean)];
    return { kind: KEYWORDS.has(text.toUpperCase()) ? "keyword" : kind, text, start: match.index };
  });
}

/**
 * A name of the catalog as a statement must spell it.
 * @param {string} name
 */
export function quoted(name) {
  return /^[A-Z_][A-Z0-9_]*$/.test(name) && !KEYWORDS.has(name) ? name : `\`${name.replaceAll("`", "``")}\``;
}

/**
 * The name in the catalog that a token stands for.
 * @param {string} text
 */
export function unquoted(text) {
  const [quote] = text;
  if (quote !== "`" && quote !== '"') return text.toUpperCase();
  return text.slice(1, text.endsWith(quote) ? -1 : undefined).replaceAll(quote + quote, quote);
}
