// A table whose filter, order and page are in the address. Only one page of it is ever in the document.

import { h } from "./dom.js";
import { count, UNKNOWN } from "./format.js";
import { button, empty, input, volatile } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { View } from "./view.js" */

/**
 * @template T
 * @typedef {object} Column
 * @property {string} name
 * @property {(row: T) => Child} cell
 * @property {(row: T) => string | number} [sort]
 * @property {"number" | "text" | "prose" | "actions"} [kind] A number is aligned right. A text takes the rest in one
 *   line, and prose in several.
 */

const PAGE_ROWS = 50;

/**
 * A column of numbers that can be sorted.
 * @template T
 * @param {string} name
 * @param {(row: T) => number | null | undefined} value
 * @param {(value: number | null | undefined) => Child} [format]
 * @returns {Column<T>}
 */
export function numbers(name, value, format = count) {
  return { name, kind: "number", cell: (row) => format(value(row)), sort: (row) => value(row) ?? -1 };
}

/**
 * @template T
 * @param {string} name
 * @param {(row: T) => number | null | undefined} value
 * @param {(value: number | null | undefined) => string} [format]
 */
export function lagColumn(name, value, format = count) {
  return numbers(name, value, (lag) => volatile(format(lag)));
}

/**
 * A column of owners, unless no row has one.
 * @template T
 * @param {T[]} rows
 * @param {(row: T) => string | null | undefined} owner
 * @returns {Column<T>[]}
 */
export function ownerColumn(rows, owner) {
  if (!rows.some(owner)) return [];
  return [
    {
      name: "Owner",
      cell: (row) => h("span", { class: "name" }, owner(row) ?? UNKNOWN),
      sort: (row) => owner(row) ?? "",
    },
  ];
}

/**
 * @template T
 * @param {View} view
 * @param {object} spec
 * @param {string} spec.id Names its rows in the plural, and its parameters.
 * @param {T[]} spec.rows
 * @param {Column<T>[]} spec.columns
 * @param {Child} [spec.none] In the place of a table without rows.
 * @param {(row: T) => string} [spec.text] What the filter searches. Without it there is no filter.
 * @param {Child} [spec.tools] Beside the filter.
 */
export function table(view, { id, rows, columns, none, text, tools }) {
  const [filter, sort] = [view.param(id), view.param(`${id}.sort`)];
  const found = text && filter ? rows.filter((row) => text(row).toLowerCase().includes(filter.toLowerCase())) : rows;
  const key = columns.find((column) => column.name === sort.replace(/^-/, ""))?.sort;
  const sign = sort.startsWith("-") ? -1 : 1;
  const sorted = key ? found.toSorted((a, b) => sign * (Number(key(a) > key(b)) - Number(key(a) < key(b)))) : found;
  const pages = Math.ceil(sorted.length / PAGE_ROWS);
  const page = Math.max(1, Math.min(pages, Number.parseInt(view.param(`${id}.page`)) || 1));
  const shown = sorted.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS);
  const turn = (/** @type {number} */ to) => () => view.set({ [`${id}.page`]: String(to) });
  const oninput = (/** @type {{target: HTMLInputElement}} */ event) =>
    view.set({ [id]: event.target.value, [`${id}.page`]: "" });
  const label = `Filter ${id}`;
  return h(
    "div",
    { class: "table" },
    text &&
      h(
        "div",
        { class: "toolbar" },
        input(`${id}.filter`, { type: "search", value: filter, placeholder: label, "aria-label": label, oninput }),
        tools,
      ),
    shown.length > 0
      ? grid(id, columns, shown, (column) => header(view, id, column))
      : rows.length > 0
        ? empty(`No ${id} match the filter`)
        : none,
    pages > 1 &&
      h(
        "div",
        { class: "pager" },
        h(
          "span",
          {},
          `${count((page - 1) * PAGE_ROWS + 1)} to ${count((page - 1) * PAGE_ROWS + shown.length)} of ${count(sorted.length)}`,
        ),
        button("Previous", turn(page - 1), { disabled: page === 1 }),
        button("Next", turn(page + 1), { disabled: page === pages }),
      ),
  );
}

/**
 * All rows, in their order.
 * @template T
 * @param {string} label
 * @param {Column<T>[]} columns
 * @param {T[]} rows
 * @param {(column: Column<T>) => Node} [head]
 */
export function grid(label, columns, rows, head = plainHeader) {
  return h(
    "div",
    { class: "scroll", tabindex: 0, role: "group", "aria-label": label },
    h(
      "table",
      {},
      h("thead", {}, h("tr", {}, columns.map(head))),
      h(
        "tbody",
        {},
        rows.map((row) =>
          h(
            "tr",
            {},
            columns.map((column) => h("td", { class: column.kind }, column.cell(row))),
          ),
        ),
      ),
    ),
  );
}

/** @param {Column<any>} column */
function plainHeader({ name, kind }) {
  return h("th", { scope: "col", class: kind }, kind === "actions" ? h("span", { class: "hidden" }, name) : name);
}

/**
 * Numbers are sorted in descending order first.
 * @param {View} view
 * @param {string} id
 * @param {Column<any>} column
 */
function header(view, id, column) {
  if (!column.sort) return plainHeader(column);
  const { name, kind } = column;
  const sort = view.param(`${id}.sort`);
  const order = sort === name ? "ascending" : sort === `-${name}` && "descending";
  const next = (order ? order === "ascending" : kind === "number") ? `-${name}` : name;
  return h(
    "th",
    { scope: "col", class: kind, "aria-sort": order },
    button(name, () => view.set({ [`${id}.sort`]: next, [`${id}.page`]: "" })),
  );
}
