// Deletes the records of a topic, and keeps the topic.

import { call, get } from "../api.js";
import { confirm, dialog } from "../dialog.js";
import { h } from "../dom.js";
import { counted } from "../format.js";
import { field, select } from "../widgets.js";

/** @import { View } from "../view.js" */
/** @import { Config } from "./configuration.js" */
/** @import { Topic } from "./topic.js" */

/**
 * @param {View} view
 * @param {string} name
 * @param {Topic} topic
 */
export async function emptyDialog(view, name, { operations, partitions }) {
  /** @type {Config[]} */
  const configs = operations.includes("DescribeConfigs") ? await get("topic/configs", name) : [];
  const policy = configs.find((config) => config.name === "cleanup.policy")?.value ?? "";
  const isCompacted = policy.includes("compact");
  if (isCompacted && !policy.includes("delete")) return explainCompacted(view);

  confirm(view, {
    verb: "Empty",
    noun: "topic",
    name,
    losesData: true,
    consequence: [
      "Its records will be deleted permanently, also those that a group has not read yet. The topic and its configuration stay, and offsets continue where they are.",
      isCompacted &&
        " The topic is compacted: no tombstones are written, so tables that were built from it keep their rows.",
    ],
    fields: () =>
      field("Partition", select("partition", [["", "All"], ...partitions.map(({ partition }) => String(partition))])),
    run: ({ partition }) => deleteRecords(name, partition ? Number(partition) : null),
  });
}

/** @param {View} view */
function explainCompacted(view) {
  dialog(view, {
    title: "A compacted topic cannot be emptied",
    content: () => [
      h(
        "p",
        {},
        "Brokers delete records only if the topic's cleanup.policy includes delete. Set it to compact,delete, empty the topic, and restore the policy.",
      ),
      h(
        "p",
        {},
        "Consumers get no tombstones that way. To remove a key from their tables too, produce a null value for it.",
      ),
    ],
    actions: () => [],
  });
}

/**
 * Returns the notice.
 * @param {string} name
 * @param {number | null} partition
 */
async function deleteRecords(name, partition) {
  /** @type {{emptied: number, failures: {partition: number, message: string}[]}} */
  const { emptied, failures } = await call("POST", "topic/empty", { name, body: { partition } });
  const notice = `Emptied ${counted(emptied, "partition")} of ${name}.`;
  if (failures.length === 0) return notice;

  const failed = failures.map((failure) => failure.partition).join(", ");
  throw new Error(`${notice} These may still have records: ${failed}. ${failures[0].message}`);
}
