// A search for records, as the address describes it, with its results.

import { ApiError, call, messageOf, stream } from "../api.js";
import { count, counted } from "../format.js";
import { parseTime } from "../time.js";

/** @import { View } from "../view.js" */
/** @import { Topic } from "./topic.js" */
/**
 * @typedef {{format: string, text: string, size: number, base64: string | null, message?: string,
 *   problem?: string | null}} Part
 * @typedef {{partition: number, offset: number, time: number, key: Part | null, value: Part | null,
 *   headers: {name: string, value: Part | null}[], is_shortened: boolean,
 *   outcome?: "committed" | "aborted" | "pending"}} TopicRecord
 */

const PAGE_RECORDS = 50;
/** The most records that a page holds. */
export const RECORDS_MAX = 1000;
/** The most while it follows, since every update renders them all. */
const LIVE_RECORDS_MAX = 100;
const RECONNECT_MS = 2000;
/** How often the transactions of listed records are checked. */
const OUTCOME_INTERVAL_MS = 1000;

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
  /** @type {"running" | "reconnecting" | "done" | "stopped"} */
  state = "running";
  /** Why it is unknown whether listed records are committed. */
  outcomeProblem = "";
  #stop = new AbortController();
  #isDiscarded = false;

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
    this.signal = AbortSignal.any([this.#stop.signal, view.signal]);
  }

  start() {
    if (this.query.is_uncommitted) this.#watchOutcomes();
    return this.from === "live" ? this.#follow() : this.run();
  }

  /** Loads the first page, or the one at the cursor. */
  async run(limit = PAGE_RECORDS) {
    const body = { ...this.query, cursor: this.cursor, limit };
    const before = { scanned: this.scanned, unsearched: this.unsearched };
    this.state = "running";
    this.cursor = null;
    this.view.update();
    try {
      for await (const line of stream("search", body, this.signal)) {
        if (line.record) this.records.push(line.record);
        else this.#noteProgress(line, before);
        if (line.is_done) [this.state, this.cursor] = ["done", line.cursor];
        this.view.updateSoon();
      }
      if (this.state === "running") throw new Error("The connection to the broker has ended.");
    } catch (error) {
      [this.state, this.problem] = ["stopped", this.signal.aborted ? "" : messageOf(error)];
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

  /** Ends all requests, since another search replaces this one. */
  discard() {
    this.#isDiscarded = true;
    this.stop();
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
      const state = { running: "Following", reconnecting: "Reconnecting", done: "Stopped", stopped: "Stopped" };
      return `${state[this.state]}. ${counted(this.scanned, "new offset")}, of which the last ${LIVE_RECORDS_MAX} matches are shown.`;
    }
    const start = { running: "Searching: ", reconnecting: "", stopped: "Stopped: ", done: "" }[this.state];
    return `${start}${counted(this.records.length, "record")}, ${count(this.scanned)} of ${count(this.total)} offsets scanned`;
  }

  warning() {
    const { partition, offset, reason } = this.unsearchedExample;
    const example = `One is in partition ${partition} at offset ${offset}, and ${reason}`;
    return `${counted(this.unsearched, "record")} could not be searched and may match. ${example}`;
  }

  /** After a lost connection it continues behind the last match of each partition, and so misses no record. */
  async #follow() {
    /** @type {Record<string, number> | null} */
    let cursor = null;
    // The offsets below the cursor. The others are scanned again.
    let passed = 0;
    while (!this.signal.aborted) {
      const before = { scanned: passed, unsearched: this.unsearched };
      try {
        for await (const line of stream("search", { ...this.query, cursor, limit: 1 }, this.signal)) {
          if (line.starts) {
            cursor = line.starts;
            this.state = "running";
            this.problem = "";
          } else if (line.record && cursor) {
            const { partition, offset } = line.record;
            passed += offset + 1 - cursor[partition];
            cursor[partition] = offset + 1;
            this.records = [...this.records.slice(1 - LIVE_RECORDS_MAX), line.record];
          } else {
            this.#noteProgress(line, before);
          }
          this.view.updateSoon();
        }
      } catch (error) {
        this.problem = this.signal.aborted ? "" : messageOf(error);
        if (this.signal.aborted || !isTransient(error)) break;
      }

      this.state = "reconnecting";
      this.view.update();
      await sleep(RECONNECT_MS);
    }
    this.state = "stopped";
    this.view.update();
  }

  /**
   * @param {any} line
   * @param {{scanned: number, unsearched: number}} before The counts of earlier requests.
   */
  #noteProgress(line, before) {
    this.scanned = before.scanned + line.scanned;
    this.total = before.scanned + Number(line.total);
    this.unsearched = before.unsearched + (line.unsearched?.count ?? 0);
    if (line.unsearched) this.unsearchedExample = line.unsearched.example;
  }

  /** Marks the records that `read_committed` hides, and follows those whose transactions are open. */
  async #watchOutcomes() {
    while (!this.#isDiscarded && !this.view.signal.aborted) {
      const undecided = this.records.filter(({ outcome = "pending" }) => outcome === "pending");
      try {
        for (const partition of new Set(undecided.map((record) => record.partition))) {
          await this.#checkOutcomes(undecided.filter((record) => record.partition === partition));
        }
        this.outcomeProblem = "";
      } catch (error) {
        this.outcomeProblem = messageOf(error);
      }

      if (undecided.length > 0) this.view.update();
      await sleep(OUTCOME_INTERVAL_MS);
    }
  }

  /** @param {TopicRecord[]} records Of one partition. */
  async #checkOutcomes(records) {
    const offsets = records.map(({ offset }) => offset);
    const body = { topic: this.query.topic, partition: records[0].partition, offsets };
    const { aborted, pending } = await call("POST", "search/uncommitted", { body, signal: this.view.signal });
    for (const record of records) {
      record.outcome = "committed";
      if (aborted.includes(record.offset)) record.outcome = "aborted";
      if (pending.includes(record.offset)) record.outcome = "pending";
    }
  }
}

/**
 * Whether the broker is unreachable, or not ready.
 * @param {unknown} error
 */
function isTransient(error) {
  return error instanceof ApiError && [0, 502, 503, 504].includes(error.status);
}

/** @param {number} ms */
function sleep(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/**
 * A listed record with its bytes, in order to write them again. It fails unless the record is committed, since a copy
 * would turn a record of an aborted transaction into a committed one.
 * @param {string} topic
 * @param {TopicRecord} listed
 * @param {object} [decoders]
 */
export async function committedRecord(topic, { partition, offset, time }, decoders) {
  const record = await whole({ topic, decoders, is_uncommitted: false }, partition, offset);
  if (record.time !== time) throw new Error("Another record is at this offset now. Search again.");
  return record;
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
