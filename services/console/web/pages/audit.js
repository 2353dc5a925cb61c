// The audit log, newest first. Its filters are in the address.

import { ApiError, call, messageOf } from "../api.js";
import { h } from "../dom.js";
import { count } from "../format.js";
import { grid } from "../table.js";
import { timestamp } from "../time.js";
import { badge, banner, button, empty, field, heading, input, select, valuesOf } from "../widgets.js";

/** @import { Column } from "../table.js" */
/** @import { View } from "../view.js" */
/** @import { Tone } from "../widgets.js" */
/**
 * @typedef {{time: string, principal: string, address: string, interface: string, operation: string,
 *   resource_type: string, resource: string, outcome: string, permission: string | null, detail: string,
 *   count: number, reported_by: string | null}} AuditRecord
 * @typedef {Record<string, number> | null} Cursor
 * @typedef {{records: AuditRecord[], cursor: Cursor, error?: unknown}} Page
 */

/** @type {Record<string, Tone>} */
const OUTCOMES = {
  succeeded: "good",
  unknown: "warning",
  failed: "neutral",
  denied: "bad",
  unauthenticated: "bad",
  throttled: "warning",
};
const INTERFACES = ["kafka", "http", "registry", "rest", "console", "connect", "sql"];
/** @type {[hours: string, label: string][]} */
const PERIODS = [
  ["", "Any time"],
  ["1", "Last hour"],
  ["24", "Last 24 hours"],
  ["168", "Last 7 days"],
];
const HOUR_MS = 3_600_000;

/** @type {Column<AuditRecord>[]} */
const COLUMNS = [
  { name: "Time", cell: (record) => timestamp(Date.parse(record.time)) },
  { name: "User", cell: (record) => named(record.principal.replace(/^User:/, ""), record.address) },
  {
    name: "Operation",
    cell: (record) => [
      record.operation,
      h("small", {}, record.interface, record.reported_by && `, reported by ${record.reported_by}`),
    ],
  },
  { name: "Resource", cell: (record) => named(record.resource, record.resource_type) },
  {
    name: "Outcome",
    cell: (record) => [
      badge(record.outcome, OUTCOMES[record.outcome]),
      record.count > 1 && h("small", {}, `${count(record.count)} times`),
    ],
  },
  { name: "Detail", cell: (record) => record.detail || (record.permission && `Needs ${record.permission}`) },
];

/** @param {View} view */
export async function auditPage(view) {
  /** @type {Cursor[]} Where each page up to the current one begins. */
  let trail = [null];
  let page = await load(view, null);

  const turnTo = (/** @type {Cursor[]} */ wanted) =>
    view.inTurn(async () => {
      page = await load(view, wanted.at(-1) ?? null);
      trail = wanted;
      view.update();
    });

  view.show(() => [
    heading("Audit log"),
    unavailable(page.error) ??
      h(
        "section",
        { class: "card audit" },
        filters(view, () => turnTo([null])),
        results(page),
        h(
          "div",
          { class: "pager" },
          button("Newer", () => turnTo(trail.slice(0, -1)), { disabled: trail.length === 1 }),
          button("Older", () => turnTo([...trail, page.cursor]), { disabled: !page.cursor }),
        ),
      ),
  ]);
}

/**
 * @param {View} view
 * @param {Cursor} cursor
 * @returns {Promise<Page>}
 */
function load(view, cursor) {
  const hours = Number.parseInt(view.param("hours"));
  const texts = ["principal", "resource", "outcome", "interface"].map((name) => [name, view.param(name) || null]);
  const body = { ...Object.fromEntries(texts), since: hours ? Date.now() - hours * HOUR_MS : null, cursor };
  return call("POST", "audit", { body }).catch((error) => ({ records: [], cursor: null, error }));
}

/**
 * @param {View} view
 * @param {() => unknown} search
 */
function filters(view, search) {
  const onsubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    view.set(valuesOf(/** @type {HTMLFormElement} */ (event.target)));
    search();
  };

  return h(
    "form",
    { class: "search", onsubmit },
    field("Time", select("hours", PERIODS, view.param("hours"))),
    field("User", input("principal", { value: view.param("principal") })),
    field("Resource", input("resource", { value: view.param("resource"), placeholder: "name or prefix*" })),
    field("Outcome", select("outcome", [["", "Any"], ...Object.keys(OUTCOMES)], view.param("outcome"))),
    field("Interface", select("interface", [["", "Any"], ...INTERFACES], view.param("interface"))),
    h("button", { type: "submit", class: "primary" }, "Search"),
  );
}

/** @param {Page} page */
function results({ records, cursor, error }) {
  if (error) return banner("bad", messageOf(error));
  if (records.length > 0) return grid("Audit records", COLUMNS, records);
  return cursor ? empty("No match in this part of the log", "Older searches further back.") : empty("No records match");
}

/** @param {unknown} error */
function unavailable(error) {
  const status = error instanceof ApiError && error.status;
  if (status === 403) {
    return empty("You do not have access to this", "It needs Read on __highwater_audit, by an ACL with that name.");
  }
  if (status === 404) {
    return empty("This cluster has no audit topic", "Without authentication, audit records go only to the logs.");
  }
  return null;
}

/**
 * @param {string} name
 * @param {string} note
 */
function named(name, note) {
  return [h("span", { class: "name" }, name), h("small", {}, note)];
}
