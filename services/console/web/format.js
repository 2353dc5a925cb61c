// Numbers, durations and JSON as text.

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const DIGITS = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
/** A string, a structural character, or any other literal. */
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{[]\s*[}\]]|[{}[\],:]|[^\s"{}[\],:]+/g;
/** Deeper values are not indented further, so that the text stays proportional to its input. */
const DEPTH_MAX = 20;

export const UNKNOWN = "–";

/** @param {number | null | undefined} value */
export function count(value) {
  return typeof value === "number" ? WHOLE.format(value) : UNKNOWN;
}

/** @param {number} value */
export function short(value) {
  return SHORT.format(value);
}

/**
 * @param {number} value
 * @param {string} noun
 */
export function counted(value, noun) {
  return `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
}

/** @param {number | null | undefined} value */
export function rate(value) {
  return typeof value === "number" ? `${SHORT.format(value)}/s` : UNKNOWN;
}

/** @param {number} value */
export function recordRate(value) {
  return `${SHORT.format(value)} records/s`;
}

/** @param {number | null | undefined} value */
export function bytes(value) {
  if (typeof value !== "number") return UNKNOWN;
  const power = Math.min(5, Math.floor(Math.log10(Math.max(1, value)) / 3));
  return `${DIGITS.format(value / 1000 ** power)} ${["B", "kB", "MB", "GB", "TB", "PB"][power]}`;
}

/** @param {number | null | undefined} value */
export function byteRate(value) {
  return typeof value === "number" ? `${bytes(value)}/s` : UNKNOWN;
}

/** @param {number | null | undefined} ms */
export function duration(ms) {
  if (typeof ms !== "number") return UNKNOWN;
  if (ms === 0) return "0 s";
  /** @type {[number, string][]} */
  const units = [
    [86_400_000, "d"],
    [3_600_000, "h"],
    [60_000, "min"],
    [1000, "s"],
  ];
  const [size, unit] = units.find(([size]) => ms >= size) ?? [1, "ms"];
  return `${Number((ms / size).toPrecision(ms / size < 100 ? 2 : 3))} ${unit}`;
}

/**
 * Like `JSON.parse`, but a number that JavaScript would round becomes a string.
 * @param {string} text
 * @returns {any}
 */
export function parseExact(text) {
  const isRounded = (/** @type {string} */ token) => /^-?[\d.]{16,}$/.test(token) && String(Number(token)) !== token;
  return JSON.parse(text.replace(JSON_TOKEN, (token) => (isRounded(token) ? `"${token}"` : token)));
}

/**
 * Throws a message for the user unless a text is JSON.
 * @param {string} noun
 * @param {string} text
 */
export function checkJson(noun, text) {
  try {
    JSON.parse(text);
  } catch (error) {
    throw new Error(`The ${noun} is not JSON: ${error instanceof Error && error.message}`, { cause: error });
  }
}

/**
 * The members of an object by name, or the elements of an array by index, each as JSON with its literals unchanged.
 * @param {string} text
 * @returns {Record<string, string>}
 */
export function jsonChildren(text) {
  const [opening, ...tokens] = text.match(JSON_TOKEN) ?? [];
  /** @type {string[][]} */
  const children = tokens.length > 0 ? [[]] : [];
  let depth = 0;
  for (const token of tokens.slice(0, -1)) {
    if (token === "{" || token === "[") depth++;
    if (token === "}" || token === "]") depth--;
    if (token === "," && depth === 0) children.push([]);
    else children[children.length - 1].push(token);
  }

  return Object.fromEntries(
    children.map((child, index) =>
      opening === "{" ? [JSON.parse(child[0]), child.slice(2).join("")] : [index, child.join("")],
    ),
  );
}

/**
 * Indents JSON without parsing it, so that every literal stays as it is written. Each piece has its kind.
 * @param {string} text
 * @returns {[kind: "name" | "string" | "literal" | "plain", text: string][]}
 */
export function indentJson(text) {
  const tokens = text.match(JSON_TOKEN) ?? [];
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.max(0, Math.min(depth, DEPTH_MAX)))}`;
  return tokens.map((token, at) => {
    if (token === "{" || token === "[") return (depth++, ["plain", token + line()]);
    if (token === "}" || token === "]") return (depth--, ["plain", line() + token]);
    if (token === "," || token === ":") return ["plain", token + (token === "," ? line() : " ")];
    if (token.startsWith('"')) return [tokens[at + 1] === ":" ? "name" : "string", token];
    return [/^[{[]/.test(token) ? "plain" : "literal", token];
  });
}

/** @param {string} text */
export function toBase64(text) {
  return btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));
}
