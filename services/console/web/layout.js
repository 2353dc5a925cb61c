// Places a directed graph in columns, after Sugiyama: layers by longest path, then rows by the mean of the neighbours.

/** @typedef {{column: number, row: number, before: Place[], after: Place[]}} Place */

const SWEEPS = 8;

/**
 * Returns the place of each node, and for each edge the places that it passes, with both of its ends.
 * @param {string[]} nodes
 * @param {{from: string, to: string}[]} edges
 */
export function layOut(nodes, edges) {
  const columns = layers(nodes, edges);
  /** @type {Place[]} */
  const all = [];
  const create = (/** @type {number} */ column) =>
    all[all.push({ column, row: all.length, before: [], after: [] }) - 1];
  const places = new Map(nodes.map((node) => [node, create(columns.get(node) ?? 0)]));
  const routes = edges.map(({ from, to }) => {
    const [first, last] = [from, to].map((node) => /** @type {Place} */ (places.get(node)));
    // A long edge has a row of its own in each column between, so that it crosses no node.
    const between = Array.from({ length: last.column - first.column - 1 }, (_, at) => create(first.column + at + 1));
    const route = [first, ...between, last];
    route.slice(1).forEach((place, at) => (place.before.push(route[at]), route[at].after.push(place)));
    return route;
  });
  const byColumn = Array.from({ length: Math.max(...columns.values()) + 1 }, (_, at) =>
    all.filter((place) => place.column === at),
  );
  byColumn.forEach((column) => column.forEach((place, at) => (place.row = at)));
  for (let sweep = 0; sweep < SWEEPS; sweep++) {
    const isForward = sweep % 2 === 1;
    for (const column of isForward ? byColumn : byColumn.toReversed()) arrange(column, isForward ? "before" : "after");
  }
  const top = Math.min(...all.map((place) => place.row));
  all.forEach((place) => (place.row -= top));
  return { places, routes, columns: byColumn.length, rows: Math.max(...all.map((place) => place.row)) + 1 };
}

/**
 * The column of each node. An edge that closes a cycle is ignored, and a source stands just before its first target.
 * @param {string[]} nodes
 * @param {{from: string, to: string}[]} edges
 */
function layers(nodes, edges) {
  /** @type {Map<string, number>} */
  const columns = new Map();
  /** @type {(node: string) => number} */
  const visit = (node) => {
    if (!columns.has(node)) {
      columns.set(node, -1);
      columns.set(node, Math.max(-1, ...edges.filter((it) => it.to === node).map((it) => visit(it.from))) + 1);
    }
    return columns.get(node) ?? 0;
  };
  nodes.forEach(visit);
  for (const node of nodes.toSorted((a, b) => visit(b) - visit(a))) {
    const targets = edges.filter((it) => it.from === node).map((it) => visit(it.to));
    const isSource = !edges.some((it) => it.to === node);
    if (targets.length > 0 && isSource) columns.set(node, Math.min(...targets) - 1);
  }
  return columns;
}

/**
 * Moves each place as near to its neighbours as the others allow, by pooling those that would overlap.
 * @param {Place[]} column
 * @param {"before" | "after"} side
 */
function arrange(column, side) {
  const wish = (/** @type {Place} */ place) =>
    place[side].length ? place[side].reduce((sum, it) => sum + it.row, 0) / place[side].length : place.row;
  const wishes = column.map((place) => ({ place, row: wish(place) })).sort((a, b) => a.row - b.row);
  /** @type {{top: number, places: Place[]}[]} */
  const pools = [];
  for (const { place, row } of wishes) {
    let pool = { top: row, places: [place] };
    for (let last = pools.at(-1); last && last.top + last.places.length > pool.top; last = pools.at(-1)) {
      const [above, below] = [last.places.length, pool.places.length];
      const top = (last.top * above + (pool.top - above) * below) / (above + below);
      pool = { top, places: [...last.places, ...pool.places] };
      pools.pop();
    }
    pools.push(pool);
  }
  // Half rows keep most edges straight.
  pools.forEach(({ top, places }) => places.forEach((place, at) => (place.row = Math.round(2 * top) / 2 + at)));
}
