// A search for records, as the address describes it, with its results.

import { messageOf, stream } from "../api.js";
import { count, counted } from "../format.js";
import { parseTime } from "../time.js";

/** @import { View } from "../view.js" */
/** @import { Topic } from "./topic.js" */
/**
 * @typedef {{format: string, text: string, size: number, base64: string | null, message?: string,
 *   problem?: string | null}} Part
 * @typedef {{partition: number, offset: number, time: number, key: Part | null, value: Part | null,
 *   headers: {name: string, value: Part | null}[], is_shortened: boolean}} TopicRecord
 */

const PAGE_RECORDS = 50;
/** The most records that a page holds. */
export const RECORDS_MAX = 1000;
/** The most while it follows, since every update renders them all. */
const LIVE_RECORDS_MAX = 100;

export class Search {
  /** @type {TopicRecord[]} */
  records = [];
  /** @type {WeakSet<TopicRecord>} */
  selected = new WeakSet();
  /** @type {unknown} */
  cursor = null;
  scanned = 0;
  total = 0;
  problem = "";
  /** The records that could not be searched, in all pages so far. */
  unsearched = 0;
  unsearchedExample = { partition: 0, offset: 0, reason: "" };
  /** @type {"running" | "done" | "stopped"} */
  state = "running";
  #stop = new AbortController();

  /**
   * @param {View} view
   * @param {string} topic
   */
  constructor(view, topic) {
    const [from, partition] = [view.param("from") || "newest", view.param("partition")];
    const starts = {
      offset: Number(view.param("offset")),
      time: parseTime(view.param("time")),
    };
    this.view = view;
    this.from = from;
    this.query = {
      topic,
      from: from === "offset" || from === "time" ? { [from]: starts[from] } : from,
      partition: partition ? Number(partition) : null,
      key: view.param("key"),
      value: view.param("value"),
      header: view.param("header"),
      exact_key: view.param("exactKey"),
      exact_header: view.param("exactHeader"),
      fields: view.param("fields"),
      decoders: { key: view.param("keyDecoder") || null, value: view.param("valueDecoder") || null },
      is_uncommitted: Boolean(view.param("uncommitted")),
    };
  }

  /** Starts, or continues from the cursor. */
  async run(limit = PAGE_RECORDS) {
    const [signal, body] = [
      AbortSignal.any([this.#stop.signal, this.view.signal]),
      { ...this.query, cursor: this.cursor, limit },
    ];
    [this.state, this.cursor, this.scanned, this.total] = ["running", null, 0, 0];
    const unsearchedBefore = this.unsearched;
    this.view.update();
    try {
      for await (const line of stream("search", body, signal)) {
        if (line.record) this.#add(line.record);
        else [this.scanned, this.total] = [line.scanned, Number(line.total)];
        if (!line.record) this.unsearched = unsearchedBefore + (line.unsearched?.count ?? 0);
        if (line.unsearched) this.unsearchedExample = line.unsearched.example;
        if (line.is_done) [this.state, this.cursor] = ["done", line.cursor];
        this.view.updateSoon();
      }
      if (this.state === "running") throw new Error("The connection to the broker has ended.");
    } catch (error) {
      [this.state, this.problem] = ["stopped", signal.aborted ? "" : messageOf(error)];
    }
    this.view.update();
  }

  /** Continues until the page is full. */
  async runToLimit() {
    while (this.cursor && this.records.length < RECORDS_MAX) await this.run(RECORDS_MAX - this.records.length);
  }

  /**
   * @param {TopicRecord[]} records
   * @param {boolean} isSelected
   */
  select(records, isSelected) {
    for (const record of records) {
      if (isSelected) this.selected.add(record);
      else this.selected.delete(record);
    }
    this.view.update();
  }

  /** @param {Topic} topic It may have been emptied since the search. */
  dropDeleted({ partitions }) {
    this.records = this.records.filter(({ partition, offset }) => offset >= (partitions[partition]?.start ?? 0));
  }

  stop() {
    this.#stop.abort();
  }

  /** By time. Within a partition, records of the same time stay in the order of their offsets. */
  sorted() {
    const sign = this.from === "newest" || this.from === "live" ? -1 : 1;
    return this.records.toSorted(
      (a, b) => sign * (a.time - b.time || a.partition - b.partition || a.offset - b.offset),
    );
  }

  status() {
    if (this.from === "live") {
      return `${this.state === "running" ? "Following" : "Stopped"}. ${counted(this.scanned, "new offset")}, of which the last ${LIVE_RECORDS_MAX} matches are shown.`;
    }
    const start = { running: "Searching: ", stopped: "Stopped: ", done: "" }[this.state];
    return `${start}${counted(this.records.length, "record")}, ${count(this.scanned)} of ${count(this.total)} offsets scanned`;
  }

  warning() {
    const { partition, offset, reason } = this.unsearchedExample;
    const example = `One is in partition ${partition} at offset ${offset}, and ${reason}`;
    return `${counted(this.unsearched, "record")} could not be searched and may match. ${example}`;
  }

  /** @param {TopicRecord} record */
  #add(record) {
    this.records.push(record);
    if (this.from === "live" && this.records.length > LIVE_RECORDS_MAX) this.records.shift();
  }
}

/**
 * A record unshortened, and with its bytes.
 * @param {{topic: string, decoders?: object, is_uncommitted?: boolean}} query
 * @param {number} partition
 * @param {number} offset
 * @param {AbortSignal} [signal]
 * @returns {Promise<TopicRecord>}
 */
export async function whole({ topic, decoders, is_uncommitted }, partition, offset, signal) {
  const body = { topic, decoders, is_uncommitted, partition, from: { offset }, limit: 1, is_whole: true };
  let found;
  for await (const line of stream("search", body, signal)) {
    if (line.record?.offset === offset) found = line.record;
  }
  if (found) return found;

  const reason = is_uncommitted ? "deleted" : "deleted or aborted, or an open transaction hides it";
  throw new Error(`Partition ${partition} has no record at offset ${offset}. It may have been ${reason}.`);
}
