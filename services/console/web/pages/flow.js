// A map of how records flow: from producers and connectors through topics and queries to groups and connectors.

import { get } from "../api.js";
import { h, s } from "../dom.js";
import { count, duration, rate, short } from "../format.js";
import { isInternalGroup, isInternalTopic } from "../internal.js";
import { layOut } from "../layout.js";
import { lagColumn, numbers, table } from "../table.js";
import { address, banner, card, empty, heading, incompleteList, input } from "../widgets.js";
import { listConnectors, stateOf, topicsOf } from "./connector.js";
import { catalog } from "./sql.js";

/** @import { Place } from "../layout.js" */
/** @import { View } from "../view.js" */
/** @import { Busiest, Writer } from "./top.js" */
/** @import { Reading, TopicRow } from "./topic.js" */
/**
 * @typedef {{kind: "producer" | "source" | "topic" | "query" | "group" | "sink", name: string, state?: string}} FlowNode
 * @typedef {{from: string, to: string, rate?: number, lag?: number, lag_ms?: number}} Edge
 * @typedef {{nodes: Map<string, FlowNode>, edges: Edge[]}} Graph
 * @typedef {{topics: TopicRow[], lags: Reading[], writers: Writer[], silent: number[], is_incomplete: boolean}} Traffic
 */

const [NODE_WIDTH, NODE_HEIGHT, LABEL_HEIGHT, COLUMN, ROW, BEND, MARGIN] = [138, 54, 24, 260, 76, 36, 16];
/** Between the side of a node and its text. */
const PADDING = 11;
/** The weights and sizes that style.css gives to the two lines of a node. */
const KIND_FONT = "500 11px";
const NAME_FONT = "600 13px";
/** A larger map could not be read. */
const NODES_MAX = 120;
/** A reader that is further behind is highlighted. */
const LAG_MS_MAX = 30_000;
const LABELS = {
  producer: "Producer",
  source: "Source connector",
  topic: "Topic",
  query: "SQL query",
  group: "Group",
  sink: "Sink connector",
};

const textMeasurer = /** @type {CanvasRenderingContext2D} */ (h("canvas").getContext("2d"));

/** @param {View} view */
export async function flowPage(view) {
  // The map is drawn without Connect or SQL while they do not respond.
  const { has_connect, has_sql, connector_operations } = view.session;
  /** @type {{data?: Awaited<ReturnType<typeof loadConnectors>>, problem?: string}} */
  const connectors = has_connect && connector_operations.includes("Describe") ? view.watch(loadConnectors) : {};
  /** @type {{data?: Awaited<ReturnType<typeof catalog>>, problem?: string}} */
  const sql = has_sql ? view.watch(catalog) : {};
  const traffic = await view.poll(loadTraffic);

  const oninput = (/** @type {{target: HTMLInputElement}} */ event) => view.set({ around: event.target.value });
  view.show(() => {
    const graph = graphOf(traffic.data, current(connectors), current(sql));
    const { nodes } = graph;
    const { edges, ids, omitted } = excerpt(graph, view.param("around"));
    const problems = [
      connectors.problem && `Connectors are missing: ${connectors.problem}`,
      sql.problem && `Queries are missing: ${sql.problem}`,
    ].filter(Boolean);
    const end = (/** @type {string} */ id) => nodeLink(/** @type {FlowNode} */ (nodes.get(id)));
    const label = "Show only what leads to or from…";
    return [
      heading("Flow", {
        actions: input("around", {
          type: "search",
          class: "long",
          value: view.param("around"),
          placeholder: label,
          "aria-label": label,
          oninput,
        }),
      }),
      problems.length > 0 && banner("warning", problems.join(" ")),
      incompleteList(traffic.data),
      omitted > 0 &&
        banner("neutral", `The map leaves out ${count(omitted)} quieter links. Enter a name to see its surroundings.`),
      h(
        "div",
        { class: "card" },
        ids.length
          ? h("div", { class: "scroll flow" }, map(nodes, ids, edges))
          : empty("Nothing to show", "Topics appear here once a producer, a connector, a query or a group uses them."),
      ),
      edges.length > 0 &&
        card(
          "Links",
          table(view, {
            id: "links",
            rows: edges,
            columns: [
              { name: "From", cell: (it) => end(it.from), sort: (it) => it.from },
              { name: "To", cell: (it) => end(it.to), sort: (it) => it.to },
              numbers("Records", (it) => it.rate, rate),
              lagColumn("Lag", (it) => it.lag),
              lagColumn("Behind", (it) => it.lag_ms, duration),
            ],
          }),
        ),
    ];
  });
}

/** @returns {Promise<Traffic>} */
async function loadTraffic() {
  /** @type {[{topics: TopicRow[]}, {lags: Reading[], silent: number[], is_incomplete: boolean}, Busiest]} */
  const [{ topics }, lags, { writers }] = await Promise.all([get("topics"), get("lags"), get("top")]);
  return { ...lags, topics, writers };
}

async function loadConnectors() {
  const connectors = await listConnectors();
  return Promise.all(connectors.map(async (it) => ({ ...it, topics: await topicsOf(it.status.name) })));
}

/**
 * The data of a service, unless it is outdated.
 * @template T
 * @param {{data?: T, problem?: string}} resource
 */
function current({ data, problem }) {
  return problem ? undefined : data;
}

/**
 * The id of the query whose group or client has this name, if there is one.
 * @param {string} name
 */
function queryOf(name) {
  return `query:${/^_highwater-sql-.*?query_(.*)$/.exec(name)?.[1]}`;
}

/**
 * @param {Traffic} traffic
 * @param {Awaited<ReturnType<typeof loadConnectors>>} [connectors]
 * @param {Awaited<ReturnType<typeof catalog>>} [sql]
 * @returns {Graph}
 */
function graphOf({ topics, lags, writers }, connectors, sql) {
  /** @type {Map<string, FlowNode>} */
  const nodes = new Map();
  /** @type {Map<string, Edge>} */
  const edges = new Map();
  const node = (/** @type {FlowNode} */ it) => (nodes.set(`${it.kind}:${it.name}`, it), `${it.kind}:${it.name}`);
  const rates = new Map(
    topics.filter((it) => !isInternalTopic(it.name)).map((it) => [it.name, it.traffic?.records_in]),
  );
  const write = (/** @type {string} */ from, /** @type {string} */ name, /** @type {number=} */ added = undefined) => {
    if (!rates.has(name)) return;
    const before = edges.get(`${from} to ${name}`)?.rate;
    const rate = added === undefined ? before : added + (before ?? 0);
    edges.set(`${from} to ${name}`, { from, to: node({ kind: "topic", name }), rate });
  };
  const read = (
    /** @type {string} */ name,
    /** @type {() => string} */ reader,
    /** @type {Partial<Reading>} */ { rate, lag, lag_ms } = {},
  ) =>
    rates.has(name) &&
    edges.set(`${reader()} from ${name}`, { from: node({ kind: "topic", name }), to: reader(), rate, lag, lag_ms });
  /** @type {Map<string, string>} */
  const owners = new Map();
  for (const { status, info, topics: used } of connectors ?? []) {
    const id = node({ kind: status.type === "sink" ? "sink" : "source", name: status.name, state: stateOf(status) });
    if (status.type !== "sink") used.forEach((topic) => write(id, topic));
    else [...used, ...(info.config.topics ?? "").split(",")].forEach((topic) => read(topic.trim(), () => id));
    if (status.type === "sink") owners.set(info.config["consumer.override.group.id"] ?? `connect-${status.name}`, id);
  }
  for (const { topic, readQueries, writeQueries } of sql?.sources ?? []) {
    readQueries.forEach(({ id, state }) => read(topic, () => node({ kind: "query", name: id, state })));
    writeQueries.forEach(({ id, state }) => write(node({ kind: "query", name: id, state }), topic));
  }
  for (const { client_id, topic, rate } of writers.filter((it) => rates.has(it.topic))) {
    const connector = /^connector-producer-(.*)-\d+$/.exec(client_id)?.[1];
    const known = [`source:${connector}`, queryOf(client_id)].find((id) => nodes.has(id));
    write(known ?? node({ kind: "producer", name: client_id || "(no client id)" }), topic, rate);
  }
  markIdleWriters([...edges.values()], rates);
  for (const reading of lags) {
    const query = queryOf(reading.group);
    const owner = owners.get(reading.group) ?? (nodes.has(query) ? query : undefined);
    if (owner || !isInternalGroup(reading.group))
      read(reading.topic, () => owner ?? node({ kind: "group", name: reading.group }), reading);
  }
  return { nodes, edges: [...edges.values()] };
}

/**
 * A connector or a query without a rate is idle if its topic is, or if only others of its kind write there. A plain
 * producer might be that connector under another client id.
 * @param {Edge[]} edges
 * @param {Map<string, number | undefined>} rates By topic.
 */
function markIdleWriters(edges, rates) {
  const writes = edges.filter((edge) => edge.to.startsWith("topic:"));
  for (const [topic, own] of Map.groupBy(writes, (edge) => edge.to.slice("topic:".length))) {
    const measured = own.filter((edge) => edge.rate !== undefined);
    const isAttributed = measured.length > 0 && !measured.some((edge) => edge.from.startsWith("producer:"));
    if (rates.get(topic) !== 0 && !isAttributed) continue;
    for (const edge of own) edge.rate ??= 0;
  }
}

/**
 * What is upstream or downstream of the nodes whose id contains a text; of that, the busiest links that fit.
 * @param {Graph} graph
 * @param {string} around
 */
function excerpt({ nodes, edges }, around) {
  const matching = nodes.has(around)
    ? [around]
    : [...nodes.keys()].filter((id) => id.toLowerCase().includes(around.toLowerCase()));
  const reach = (/** @type {"from" | "to"} */ near, /** @type {"from" | "to"} */ far) => {
    const [reached, next] = [new Set(matching), /** @type {Map<string, string[]>} */ (new Map())];
    edges.forEach((it) => next.get(it[near])?.push(it[far]) ?? next.set(it[near], [it[far]]));
    reached.forEach((id) => next.get(id)?.forEach((it) => reached.add(it)));
    return edges.filter((it) => reached.has(it[near]));
  };
  const related = [...new Set([...reach("from", "to"), ...reach("to", "from")])];
  const busiest = related.toSorted((a, b) => (b.rate ?? 0) - (a.rate ?? 0) || (b.lag ?? 0) - (a.lag ?? 0));
  const kept = new Set(busiest.slice(0, NODES_MAX / 2));
  const shown = related.filter((it) => kept.has(it));
  // A connector that has failed at once has no link, and must not be missing.
  const linked = new Set(edges.flatMap((it) => [it.from, it.to]));
  const ids = new Set([...shown.flatMap((it) => [it.from, it.to]), ...matching.filter((id) => !linked.has(id))]);
  return { edges: shown, ids: [...ids].slice(0, NODES_MAX), omitted: related.length - shown.length };
}

/** @param {FlowNode} node */
function addressOf({ kind, name }) {
  if (kind === "query") return address(["sql"], { sql: `EXPLAIN ANALYZE ${name};` });
  if (kind === "producer") return address(["top"], { clients: name });
  return address([{ topic: "topics", group: "groups", source: "connectors", sink: "connectors" }[kind], name]);
}

/** @param {FlowNode} node */
function nodeLink(node) {
  return [
    h("a", { href: addressOf(node), class: "name" }, node.name),
    h("span", { class: "muted" }, ` ${LABELS[node.kind]}`),
  ];
}

/**
 * @param {Map<string, FlowNode>} nodes
 * @param {string[]} ids
 * @param {Edge[]} edges
 */
function map(nodes, ids, edges) {
  const { places, routes, columns, rows } = layOut(ids, edges);
  const [width, height] = [
    (columns - 1) * COLUMN + NODE_WIDTH + 2 * MARGIN,
    (rows - 1) * ROW + NODE_HEIGHT + 2 * MARGIN,
  ];
  const corner = (/** @type {Place} */ it) => ({ x: MARGIN + it.column * COLUMN, y: MARGIN + it.row * ROW });
  const lines = routes.map((route, at) => {
    // Edges into one node arrive side by side, in the order of where they come from.
    const [previous, target] = route.slice(-2);
    const inputs = target.before.toSorted((a, b) => a.row - b.row);
    const shift =
      (inputs.indexOf(previous) - (inputs.length - 1) / 2) * Math.min(LABEL_HEIGHT, NODE_HEIGHT / inputs.length);
    const points = route.map((it) => ({
      x: corner(it).x,
      y: corner(it).y + NODE_HEIGHT / 2 + (it === target ? shift : 0),
    }));
    return edgeLine(edges[at], points, inputs.length * LABEL_HEIGHT <= NODE_HEIGHT);
  });
  const props = { viewBox: `0 0 ${width} ${height}`, width, height, class: columns <= 6 && "fitted" };
  return s(
    "svg",
    { ...props, role: "group", "aria-label": "Map of the flow" },
    lines,
    [...places].map(([id, place]) => nodeBox(/** @type {FlowNode} */ (nodes.get(id)), corner(place))),
  );
}

/**
 * An edge bends right after a node, and has its label on the straight stretch before its target.
 * @param {Edge} edge
 * @param {{x: number, y: number}[]} points On the left side of each place.
 * @param {boolean} hasRoom For a label.
 */
function edgeLine({ rate: records, lag, lag_ms = 0 }, points, hasRoom) {
  const bends = points.slice(1).map(({ y }, at) => {
    const from = points[at].x + NODE_WIDTH;
    return `H${from}C${from + BEND / 2} ${points[at].y} ${from + BEND / 2} ${y} ${from + BEND} ${y}`;
  });
  const { x, y } = points[points.length - 1];
  const parts = [
    records !== undefined && rate(records < 10 ? records : Math.round(records)),
    lag && `lag ${short(lag)}`,
  ];
  const label = parts.filter(Boolean).join(" · ");
  return s(
    "g",
    { class: `edge ${lag_ms > LAG_MS_MAX ? "behind" : records ? "active" : "idle"}` },
    s("title", {}, label),
    s("path", { class: "line", d: `M${points[0].x + NODE_WIDTH} ${points[0].y}${bends.join("")}H${x - 5}` }),
    s("path", { class: "arrow", d: `M${x} ${y}l-7 -4v8z` }),
    hasRoom && s("text", { x: x - 9, y: y - 5 }, label),
  );
}

/**
 * @param {FlowNode} node
 * @param {{x: number, y: number}} corner
 */
function nodeBox(node, { x, y }) {
  const state = node.state && node.state !== "RUNNING" ? node.state.toLowerCase() : "";
  const kind = state ? `${LABELS[node.kind].split(" ")[0]} · ${state}` : LABELS[node.kind];
  const style = `node ${node.kind} ${["failed", "error", "stalled"].includes(state) ? "failed" : ""}`;
  return s(
    "a",
    { href: addressOf(node), class: style, transform: `translate(${x} ${y})` },
    s("title", {}, `${LABELS[node.kind]} ${node.name} ${state}`),
    s("rect", { width: NODE_WIDTH, height: NODE_HEIGHT, rx: node.kind === "topic" ? 6 : 14 }),
    s("text", { class: "kind", x: PADDING, y: 21 }, fitToNode(kind, KIND_FONT)),
    s("text", { x: PADDING, y: 40 }, fitToNode(node.name, NAME_FONT)),
  );
}

/**
 * Shortens a text to the width of a node. SVG has no `text-overflow`, and widths depend on the user's fonts.
 * @param {string} text
 * @param {string} font Its weight and size.
 */
function fitToNode(text, font) {
  textMeasurer.font = `${font} ${getComputedStyle(document.body).fontFamily}`;
  const fits = (/** @type {string} */ line) => textMeasurer.measureText(line).width <= NODE_WIDTH - 2 * PADDING;
  if (fits(text)) return text;

  let kept = "";
  for (const letter of text) {
    if (!fits(`${kept}${letter}…`)) break;
    kept += letter;
  }
  return `${kept}…`;
}
