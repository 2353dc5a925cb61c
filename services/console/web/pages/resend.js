// Writes the bytes of records again, to their own topic or to another.
//
// One record is in flight at a time, and a failure stops the rest. Nothing is therefore reordered or left out silently.

import { ApiError, get, messageOf } from "../api.js";
import { dialog } from "../dialog.js";
import { h } from "../dom.js";
import { count, counted } from "../format.js";
import { banner, checkbox, field, input, notify, select } from "../widgets.js";
import { sendCopy } from "./produce.js";
import { committedRecord } from "./record-search.js";

/** @import { Action, Values } from "../dialog.js" */
/** @import { View } from "../view.js" */
/** @import { TopicRecord } from "./record-search.js" */
/** @import { Topic } from "./topic.js" */
/** @typedef {{topic: string, partitions: number, keepsPartition: boolean, keepsTime: boolean}} Target */

/** Painting the page after each record would take as long as sending it. */
const PROGRESS_MS = 500;

/** @type {[string, string][]} */
const PLACEMENTS = [
  ["", "The same in this topic, by key in another"],
  ["same", "The same number"],
  ["key", "By key"],
];

class Transfer {
  written = 0;
  skipped = 0;
  /** Why the next record was not written. */
  problem = "";
  isRunning = false;

  /**
   * @param {View} view
   * @param {string} source
   * @param {TopicRecord[]} records
   * @param {Target} target
   */
  constructor(view, source, records, target) {
    this.view = view;
    this.source = source;
    this.target = target;
    this.total = records.length;
    this.left = inLogOrder(records);
  }

  /**
   * Sends until all records are written, one fails, or `signal` aborts.
   * @param {AbortSignal} signal
   * @param {() => void} onprogress
   */
  async run(signal, onprogress) {
    const askBeforeLeaving = (/** @type {Event} */ event) => event.preventDefault();
    addEventListener("beforeunload", askBeforeLeaving);
    this.problem = "";
    this.isRunning = true;
    onprogress();
    const reporting = setInterval(onprogress, PROGRESS_MS);

    try {
      while (this.left.length > 0 && !signal.aborted) {
        await write(this.view, this.source, this.left[0], this.target);
        this.left.shift();
        this.written++;
      }
    } catch (error) {
      this.problem = messageOf(error);
    }

    this.isRunning = false;
    clearInterval(reporting);
    removeEventListener("beforeunload", askBeforeLeaving);
  }

  skip() {
    this.left.shift();
    this.skipped++;
  }

  progress() {
    const skipped = this.skipped > 0 ? `, ${count(this.skipped)} skipped` : "";
    return `${count(this.written)} of ${counted(this.total, "record")} written to ${this.target.topic}${skipped}.`;
  }

  /** Where it has stopped, and why. */
  interruption() {
    const [{ partition, offset }, ...later] = this.left;
    const reason = this.problem ? `: ${this.problem.replace(/\.$/, "")}` : ", which was not sent";
    return `Stopped at offset ${offset} of partition ${partition}${reason}. Not sent after it: ${counted(later.length, "record")}.`;
  }
}

/**
 * @param {View} view
 * @param {string} source
 * @param {TopicRecord} record
 */
export function resendDialog(view, source, record) {
  dialog(view, {
    title: "Resend record",
    content: () => targetFields(source),
    actions: (values) => [
      { label: "Send", run: async () => write(view, source, record, await targetOf(values, source, [record])) },
    ],
  });
}

/**
 * Asks for the target, then for a confirmation, and then shows the progress.
 * @param {View} view
 * @param {string} source
 * @param {TopicRecord[]} records
 */
export function resendManyDialog(view, source, records) {
  /** @type {Transfer | undefined} */
  let transfer;

  const review = async (/** @type {Values} */ values) => {
    transfer = new Transfer(view, source, records, await targetOf(values, source, records));
  };
  const shown = dialog(view, {
    title: `Resend ${counted(records.length, "record")}`,
    content: () => (transfer ? transferState(transfer) : targetFields(source)),
    actions: (values) =>
      transfer ? transferActions(transfer, shown, values) : [{ label: "Review", run: () => review(values) }],
  });
}

/**
 * @param {Transfer} transfer
 * @param {ReturnType<typeof dialog>} shown
 * @param {Values} values
 * @returns {Action[]}
 */
function transferActions(transfer, { closed, render }, { confirmed }) {
  const run = async () => {
    await transfer.run(closed, render);
    if (transfer.left.length === 0) return transfer.progress();
    if (closed.aborted) notify(`${transfer.progress()} ${transfer.interruption()}`, { isLasting: true });
  };
  const skip = () => {
    transfer.skip();
    return run();
  };

  if (transfer.isRunning) return [{ label: "Sending…", run }];
  if (transfer.problem)
    return [
      { label: "Skip it and continue", run: skip },
      { label: "Try it again", run },
    ];
  return [{ label: `Send ${counted(transfer.total, "record")}`, run, isDisabled: !confirmed }];
}

/** @param {Transfer} transfer */
function transferState(transfer) {
  const { source, target, total, left, problem, isRunning } = transfer;
  if (isRunning || left.length < total || problem) {
    return [
      h("progress", { value: total - left.length, max: total, "aria-label": "Sent" }),
      h("p", {}, transfer.progress()),
      Boolean(problem) && banner("bad", transfer.interruption()),
    ];
  }

  const tombstones = left.filter((record) => !record.value).length;
  const partitions = target.keepsPartition ? "keep their partition numbers" : "are partitioned by key";
  return [
    h("p", { class: "subject name" }, `${source} → ${target.topic}`),
    h(
      "p",
      {},
      `The copies ${partitions}, and ${target.keepsTime ? "keep their" : "get new"} timestamps. The oldest is sent first.`,
    ),
    tombstones > 0 &&
      banner(
        "warning",
        `They include ${counted(tombstones, "tombstone")}. In a compacted topic, a tombstone deletes its key.`,
      ),
    checkbox("Consumers may process these records as new ones", "confirmed"),
  ];
}

/** @param {string} source */
function targetFields(source) {
  return [
    field(
      "To topic",
      input("topic", { value: source, required: true }),
      "Keys, values and headers are copied byte for byte.",
    ),
    field("Partition", select("placement", PLACEMENTS)),
    checkbox("Keep the timestamps, from which retention counts", "keepsTime"),
  ];
}

/**
 * Checks what can be checked before anything is written.
 * @param {Values} values
 * @param {string} source
 * @param {TopicRecord[]} records
 * @returns {Promise<Target>}
 */
async function targetOf({ topic, placement, keepsTime }, source, records) {
  /** @type {Topic} */
  const { operations, is_internal, partitions } = await get("topic", topic);
  if (is_internal || !operations.includes("Write")) throw new Error(`You may not write to ${topic}.`);

  const keepsPartition = placement ? placement === "same" : topic === source;
  const highest = Math.max(...records.map((record) => record.partition));
  if (keepsPartition && highest >= partitions.length) throw new Error(`${topic} has no partition ${highest}.`);
  return { topic, partitions: partitions.length, keepsPartition, keepsTime: Boolean(keepsTime) };
}

/**
 * Returns the notice.
 * @param {View} view
 * @param {string} source
 * @param {TopicRecord} listed
 * @param {Target} target
 */
async function write(view, source, listed, { topic, partitions, keepsPartition, keepsTime }) {
  const record = await committedRecord(source, listed, { key: "binary", value: "binary" });
  if (record.headers.some(({ name }) => name.includes("\ufffd"))) {
    throw new Error("The name of a header is not valid UTF-8, so it cannot be copied exactly.");
  }

  // Records without a key stay together, and so in their order.
  const partition = keepsPartition || !record.key ? record.partition % partitions : null;
  const time = keepsTime && record.time >= 0 ? new Date(record.time).toISOString() : null;
  try {
    return await sendCopy(view, topic, record, partition, time);
  } catch (error) {
    // A response that breaks off is a TypeError, and a 5xx may come from a proxy in front of the broker.
    const isUnknown =
      error instanceof ApiError ? error.status === 0 || error.status >= 500 : error instanceof TypeError;
    throw isUnknown ? new Error(`${messageOf(error)} The record may have been written.`, { cause: error }) : error;
  }
}

/**
 * Each partition in the order of its offsets, which its timestamps need not have. Partitions are merged by time.
 * @param {TopicRecord[]} records
 */
function inLogOrder(records) {
  /** @type {Map<number, number>} */
  const latest = new Map();
  const timed = [];
  for (const record of records.toSorted((a, b) => a.offset - b.offset)) {
    const time = Math.max(record.time, latest.get(record.partition) ?? -1);
    latest.set(record.partition, time);
    timed.push({ record, time });
  }
  return timed.sort((a, b) => a.time - b.time).map(({ record }) => record);
}
