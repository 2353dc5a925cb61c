// The connectors and queries that do not work, for the first page. That page never waits for Connect or SQL.

import { h } from "../dom.js";
import { ownerColumn, table } from "../table.js";
import { address, banner, card, link, stateBadge } from "../widgets.js";
import { listConnectors, problems, stateOf } from "./connector.js";
import { listQueries, queryState } from "./queries.js";

/** @import { Child } from "../dom.js" */
/** @import { View } from "../view.js" */
/** @typedef {{kind: string, name: () => Child, state: () => Child, owner?: string | null, cause?: string}} Failure */

/**
 * Starts to ask the services, and returns a function that renders what is known.
 * @param {View} view
 */
export function watchFailures(view) {
  const { has_connect, has_sql, connector_operations } = view.session;
  const connectors =
    has_connect && connector_operations.includes("Describe") ? view.watch(() => failedConnectors(view)) : undefined;
  const queries = has_sql ? view.watch(() => failedQueries(view)) : undefined;

  return () => {
    const rows = [...(connectors?.data ?? []), ...(queries?.data ?? [])];
    return h(
      "div",
      { class: "page" },
      connectors?.problem && banner("warning", `The state of the connectors is unknown. ${connectors.problem}`),
      queries?.problem && banner("warning", `The state of the queries is unknown. ${queries.problem}`),
      rows.length > 0 && card("Connectors and queries that need attention", failureTable(view, rows)),
    );
  };
}

/**
 * @param {View} view
 * @returns {Promise<Failure[]>}
 */
async function failedConnectors(view) {
  const statuses = (await listConnectors(view.signal)).map(({ status }) => status);
  return statuses
    .filter((status) => stateOf(status) === "FAILED" || problems(status).length > 0)
    .map((status) => ({
      kind: "Connector",
      name: () => link("connectors", status.name),
      state: () => stateBadge(stateOf(status)),
      owner: status.owner,
      cause: problems(status)[0],
    }));
}

/**
 * @param {View} view
 * @returns {Promise<Failure[]>}
 */
async function failedQueries(view) {
  return (await listQueries(view.signal))
    .filter(({ state, stalled, suspended }) => state === "ERROR" || (state === "RUNNING" && stalled) || suspended)
    .map((query) => ({
      kind: "Query",
      name: () => h("a", { class: "name", href: address(["sql"], { queries: query.id }) }, query.id),
      state: () => queryState(query),
      owner: query.owner,
      cause: query.problems?.[0],
    }));
}

/**
 * @param {View} view
 * @param {Failure[]} rows
 */
function failureTable(view, rows) {
  return table(view, {
    id: "failures",
    rows,
    columns: [
      { name: "Name", cell: (row) => row.name() },
      { name: "Type", cell: (row) => row.kind },
      { name: "State", cell: (row) => row.state() },
      ...ownerColumn(rows, (row) => row.owner),
      { name: "Cause", kind: "prose", cell: (row) => row.cause?.split("\n")[0] },
    ],
  });
}
