// The parts that all pages are made of.

import { h } from "./dom.js";
import { indentJson } from "./format.js";
import { toInput, zoneName } from "./time.js";

/** @import { Child, Props } from "./dom.js" */
/** @typedef {"good" | "warning" | "bad" | "neutral"} Tone */

/** Beyond this length JSON is shown without colours, which take an element each. */
const COLOURED_MAX = 100_000;

/** @type {Record<string, Tone>} */
const STATES = {
  running: "good",
  stable: "good",
  failed: "bad",
  error: "bad",
  dead: "bad",
  paused: "warning",
  restarting: "warning",
  stalled: "warning",
  unassigned: "warning",
  preparingrebalance: "warning",
  completingrebalance: "warning",
  reconciling: "warning",
};

/**
 * The address of a view.
 * @param {string[]} segments
 * @param {Record<string, string>} [params]
 */
export function address(segments, params) {
  return `#/${segments.map(encodeURIComponent).join("/")}${params ? `?${new URLSearchParams(params)}` : ""}`;
}

/**
 * A link to a named thing.
 * @param {"topics" | "groups" | "schemas" | "connectors"} section
 * @param {string} name
 */
export function link(section, name) {
  return h("a", { href: address([section, name]), class: "name" }, name || "(empty)");
}

/**
 * @param {string} title
 * @param {{parent?: [string, string], status?: Child, actions?: Child}} [parts]
 */
export function heading(title, { parent, status, actions } = {}) {
  document.title = `${title} · Highwater`;
  return h(
    "header",
    { class: "heading" },
    h(
      "div",
      {},
      parent && h("a", { class: "parent", href: address([parent[1]]) }, parent[0]),
      h("div", { class: "title" }, h("h1", {}, title), status),
    ),
    h("div", { class: "actions" }, actions),
  );
}

/**
 * @param {string[]} base
 * @param {Record<string, string>} labels By the last segment of their address.
 * @param {string} current
 */
export function tabs(base, labels, current) {
  return h(
    "nav",
    { class: "tabs", "aria-label": "Sections" },
    Object.entries(labels).map(([tab, label]) =>
      h("a", { href: address([...base, tab]), "aria-current": tab === current && "page" }, label),
    ),
  );
}

/**
 * @param {string} title
 * @param {Child} content
 * @param {Child} [actions]
 */
export function card(title, content, actions) {
  return h(
    "section",
    { class: "card" },
    h("header", {}, h("h2", {}, title), h("div", { class: "actions" }, actions)),
    content,
  );
}

/** @param {[label: string, value: Child, note?: Child][]} items */
export function stats(items) {
  return h(
    "dl",
    { class: "stats" },
    items.map(([label, value, note]) =>
      h("div", {}, h("dt", {}, label), h("dd", {}, value, note && h("small", {}, note))),
    ),
  );
}

/** @param {[label: string, value: Child][]} items */
export function facts(items) {
  return h(
    "dl",
    { class: "facts" },
    items.map(([label, value]) => [h("dt", {}, label), h("dd", {}, value)]),
  );
}

/**
 * @param {string} text
 * @param {Tone} [tone]
 */
export function badge(text, tone = "neutral") {
  return h("span", { class: `badge ${tone}` }, text);
}

/**
 * A state or a lag, which a page withdraws while it cannot be refreshed.
 * @param {Child} content
 */
export function volatile(content) {
  return h("span", { class: "volatile" }, content);
}

/**
 * The state of a group, a connector or a query.
 * @param {string} state
 */
export function stateBadge(state) {
  const words = state.replace(/([a-z])([A-Z])/g, "$1 $2").toLowerCase();
  return volatile(badge(words.charAt(0).toUpperCase() + words.slice(1), STATES[state.toLowerCase()]));
}

/**
 * @param {Tone} tone
 * @param {...Child} content
 */
export function banner(tone, ...content) {
  return h("div", { class: `banner ${tone}`, role: tone === "bad" && "alert" }, ...content);
}

/** @param {number[]} brokers */
export function silentBrokers(brokers) {
  const text = `No response from broker ${brokers.join(", ")}. Its part of these numbers is missing.`;
  return brokers.length > 0 && banner("warning", text);
}

/**
 * Warns if a list of groups, lags or transactions lacks rows.
 * @param {{silent: number[], is_incomplete: boolean}} list
 */
export function incompleteList({ silent, is_incomplete }) {
  const text = "Some partitions are changing their leader, or have none. Rows may be missing.";
  return silentBrokers(silent) || (is_incomplete && banner("warning", text));
}

/**
 * @param {string} title
 * @param {...Child} advice
 */
export function empty(title, ...advice) {
  return h("div", { class: "empty" }, h("p", {}, h("strong", {}, title)), h("p", {}, ...advice));
}

/** @param {string} operation */
export function denied(operation) {
  return empty("You do not have access to this", `It needs the permission ${operation} on the cluster.`);
}

/**
 * @param {string} label
 * @param {() => unknown} onclick
 * @param {Props} [props]
 */
export function button(label, onclick, props = {}) {
  return h("button", { type: "button", onclick, ...props }, label);
}

/**
 * @param {string} label
 * @param {Child} control
 * @param {Child} [help]
 */
export function field(label, control, help) {
  return h("div", { class: "field" }, h("label", {}, h("span", {}, label), control), help && h("small", {}, help));
}

/**
 * @param {string} name
 * @param {Props} [props]
 */
export function input(name, props = {}) {
  return h("input", { name, autocomplete: "off", spellcheck: "false", ...props });
}

/**
 * The field `time`, in the chosen zone. `parseTime` reads its value.
 * @param {number} ms Its first value, or 0 for none.
 * @param {Props} [props]
 */
export function timeField(ms, props = {}) {
  const value = ms > 0 && toInput(ms);
  return field(
    `Time (${zoneName()})`,
    input("time", { type: "datetime-local", step: 1, value, "data-key": zoneName(), ...props }),
  );
}

/**
 * @param {string} name
 * @param {string} text
 * @param {Props} [props]
 */
export function textarea(name, text, props = {}) {
  return h("textarea", { name, rows: 8, spellcheck: "false", ...props }, text);
}

/**
 * @param {string} name
 * @param {(string | [value: string, label: string])[]} options
 * @param {string} [chosen]
 * @param {Props} [props]
 */
export function select(name, options, chosen, props = {}) {
  const pairs = options.map((option) => (typeof option === "string" ? [option, option] : option));
  return h(
    "select",
    { name, ...props },
    pairs.map(([value, label]) => h("option", { value, selected: value === chosen }, label)),
  );
}

/**
 * @param {string} label
 * @param {string} name
 * @param {Props} [props]
 */
export function checkbox(label, name, props = {}) {
  return h("label", { class: "check" }, h("input", { type: "checkbox", name, ...props }), label);
}

/**
 * The fields of a form by name. An unchecked box is absent.
 * @param {HTMLFormElement} form
 * @returns {Record<string, string>}
 */
export function valuesOf(form) {
  // FormData may turn a line feed into CR LF.
  const named = [...form.querySelectorAll("input, select, textarea")].map((it) => /** @type {HTMLInputElement} */ (it));
  return Object.fromEntries(
    named.filter((it) => it.type !== "checkbox" || it.checked).map((it) => [it.name, it.value]),
  );
}

/**
 * Text that keeps its layout.
 * @param {Child} content
 */
export function code(content) {
  return h("pre", { tabindex: 0 }, content);
}

/** @param {string} text */
export function json(text) {
  const pieces = indentJson(text);
  if (text.length > COLOURED_MAX) return code(pieces.map(([, piece]) => piece).join(""));
  return code(pieces.map(([kind, piece]) => (kind === "plain" ? piece : h("span", { class: `json-${kind}` }, piece))));
}

/**
 * Confirms a change, for a few seconds or until the user dismisses it.
 * @param {string} text
 * @param {{isLasting?: boolean}} [options]
 */
export function notify(text, { isLasting = false } = {}) {
  const notice = h("p", {}, text);
  document.getElementById("notices")?.replaceChildren(notice);
  if (isLasting)
    notice.append(
      " ",
      button("Dismiss", () => notice.remove()),
    );
  else setTimeout(() => notice.remove(), 5000);
}
