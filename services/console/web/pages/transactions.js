// Open transactions, and the partitions in which they hold readers back.

import { get } from "../api.js";
import { h } from "../dom.js";
import { duration } from "../format.js";
import { numbers, table } from "../table.js";
import { badge, card, empty, heading, link, silentBrokers, stateBadge } from "../widgets.js";

/** @import { View } from "../view.js" */
/**
 * @typedef {{id: string, state: string, producer_id: number, since: number, timeout_ms: number,
 *   topics: Record<string, number[]>}} Transaction
 * @typedef {{topic: string, partition: number, stable: number, end: number, producer_id: number | null}} Held
 */

/** @param {View} view */
export async function transactionsPage(view) {
  /** @type {{data: {open: Transaction[], held_back: Held[], now: number, silent: number[]}}} */
  const list = await view.poll(() => get("transactions"));
  view.show(() => {
    const { open, held_back, now, silent } = list.data;
    const holder = (/** @type {Held} */ { producer_id }) => {
      const transaction = open.find((it) => it.producer_id === producer_id);
      if (transaction)
        return [
          h("span", { class: "name" }, transaction.id),
          h("small", {}, `Open for ${duration(Math.max(0, now - transaction.since))}`),
        ];
      if (producer_id === null) return "A transaction that has just ended, or that you may not see";
      return [
        `Producer ${producer_id} `,
        badge("Not listed", "warning"),
        h("small", {}, "If this lasts, run highwater transaction find-hanging."),
      ];
    };
    const partitions = (/** @type {Transaction} */ it) =>
      Object.entries(it.topics).map(([topic, indexes]) =>
        h("div", {}, link("topics", topic), ` ${indexes.join(", ")}`),
      );
    return [
      heading("Transactions"),
      silentBrokers(silent),
      card("What holds readers back", [
        h(
          "p",
          { class: "note" },
          "A consumer with read_committed stops at the first record of the oldest open transaction.",
        ),
        table(view, {
          id: "partitions",
          rows: held_back,
          none: empty("No partition is held back"),
          columns: [
            { name: "Topic", cell: (it) => link("topics", it.topic), sort: (it) => it.topic },
            numbers("Partition", (it) => it.partition),
            numbers("Last stable offset", (it) => it.stable),
            numbers("Offsets held back", (it) => it.end - it.stable),
            { name: "Held by", cell: holder },
          ],
        }),
      ]),
      card(
        "Open transactions",
        table(view, {
          id: "transactions",
          rows: open.toSorted((a, b) => a.since - b.since),
          none: empty("No transaction is open"),
          columns: [
            { name: "Transactional id", cell: (it) => h("span", { class: "name" }, it.id), sort: (it) => it.id },
            { name: "State", cell: (it) => stateBadge(it.state) },
            numbers("Open for", (it) => Math.max(0, now - it.since), duration),
            numbers("Timeout", (it) => it.timeout_ms, duration),
            { name: "Partitions", cell: partitions },
          ],
        }),
      ),
    ];
  });
}
