// Open transactions, and the partitions in which they hold readers back.

import { get } from "../api.js";
import { h } from "../dom.js";
import { duration } from "../format.js";
import { internalSwitch, isInternalTopic, isInternalTransaction, visibleRows } from "../internal.js";
import { numbers, table } from "../table.js";
import { badge, banner, card, empty, heading, incompleteList, link, stateBadge } from "../widgets.js";

/** @import { View } from "../view.js" */
/**
 * @typedef {{id: string, state: string, producer_id: number, since: number, timeout_ms: number,
 *   topics: Record<string, number[]>}} Transaction
 * @typedef {{topic: string, partition: number, stable: number, end: number, producer_id: number | null}} Held
 * @typedef {{open: Transaction[], held_back: Held[], now: number, silent: number[], is_incomplete: boolean,
 *   is_truncated: boolean}} Listing
 */

/** An internal transaction that has been open for longer is always listed, since it may be why a consumer waits. */
const HIDDEN_AGE_MS_MAX = 5000;

/** @param {View} view */
export async function transactionsPage(view) {
  /** @type {{data: Listing}} */
  const list = await view.poll(() => get("transactions"));
  view.show(() => {
    const hidden = internalRows(list.data);
    const heldBack = visibleRows(view, list.data.held_back, (partition) => hidden.includes(partition));
    const open = visibleRows(view, list.data.open, (transaction) => hidden.includes(transaction));
    const note = "A consumer with read_committed stops at the first record of the oldest open transaction.";
    return [
      heading("Transactions", { actions: internalSwitch(view, hidden) }),
      incompleteList(list.data),
      list.data.is_truncated && banner("warning", "There are too many rows to show them all."),
      card("What holds readers back", [h("p", { class: "note" }, note), partitionTable(view, heldBack, list.data)]),
      card("Open transactions", transactionTable(view, open, list.data)),
    ];
  });
}

/**
 * The rows of both tables that only the switch shows. A partition is hidden with the transaction that holds it back.
 * @param {Listing} listing
 */
function internalRows({ open, held_back, now }) {
  const transactions = open.filter(({ id, since }) => isInternalTransaction(id) && now - since <= HIDDEN_AGE_MS_MAX);
  const partitions = held_back.filter((partition) => {
    const holder = holderOf(partition, open);
    return holder ? transactions.includes(holder) : isInternalTopic(partition.topic);
  });
  return [...transactions, ...partitions];
}

/**
 * @param {Held} partition
 * @param {Transaction[]} open
 */
function holderOf(partition, open) {
  return open.find((transaction) => transaction.producer_id === partition.producer_id);
}

/**
 * @param {View} view
 * @param {Held[]} rows
 * @param {Listing} listing
 */
function partitionTable(view, rows, listing) {
  return table(view, {
    id: "partitions",
    rows,
    none: empty(listing.held_back.length ? "Only internal work holds partitions back" : "No partition is held back"),
    columns: [
      { name: "Topic", cell: (it) => link("topics", it.topic), sort: (it) => it.topic },
      numbers("Partition", (it) => it.partition),
      numbers("Last stable offset", (it) => it.stable),
      numbers("Offsets held back", (it) => it.end - it.stable),
      { name: "Held by", cell: (it) => holderCell(it, listing) },
    ],
  });
}

/**
 * @param {Held} partition
 * @param {Listing} listing
 */
function holderCell(partition, { open, now }) {
  const holder = holderOf(partition, open);
  if (holder)
    return [
      h("span", { class: "name" }, holder.id),
      h("small", {}, `Open for ${duration(Math.max(0, now - holder.since))}`),
    ];
  if (partition.producer_id === null) return "A transaction that has just ended, or that you may not see";
  return [
    `Producer ${partition.producer_id} `,
    badge("Not listed", "warning"),
    h("small", {}, "If this lasts, run highwater transaction find-hanging."),
  ];
}

/**
 * @param {View} view
 * @param {Transaction[]} rows
 * @param {Listing} listing
 */
function transactionTable(view, rows, { open, now }) {
  const partitions = (/** @type {Transaction} */ it) =>
    Object.entries(it.topics).map(([topic, indexes]) => h("div", {}, link("topics", topic), ` ${indexes.join(", ")}`));
  return table(view, {
    id: "transactions",
    rows: rows.toSorted((a, b) => a.since - b.since),
    none: empty(open.length ? "Only internal transactions are open" : "No transaction is open"),
    columns: [
      { name: "Transactional id", cell: (it) => h("span", { class: "name" }, it.id), sort: (it) => it.id },
      { name: "State", cell: (it) => stateBadge(it.state) },
      numbers("Open for", (it) => Math.max(0, now - it.since), duration),
      numbers("Timeout", (it) => it.timeout_ms, duration),
      { name: "Partitions", cell: partitions },
    ],
  });
}
