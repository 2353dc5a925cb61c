// Searches and follows the records of a topic.

import { messageOf, stream } from "../api.js";
import { dialog, perform } from "../dialog.js";
import { h } from "../dom.js";
import { saveCsv, saveJsonLines } from "../export.js";
import { bytes, count, counted, timestamp } from "../format.js";
import { grid } from "../table.js";
import {
  badge,
  banner,
  button,
  checkbox,
  code,
  empty,
  facts,
  field,
  input,
  json,
  select,
  valuesOf,
} from "../widgets.js";
import { produceDialog, resendDialog } from "./produce.js";

/** @import { View } from "../view.js" */
/** @import { Topic } from "./topic.js" */
/**
 * @typedef {{format: string, text: string, size: number, base64: string | null, message?: string}} Part
 * @typedef {{partition: number, offset: number, time: number, key: Part | null, value: Part | null,
 *   headers: {name: string, value: Part | null}[], is_shortened: boolean}} TopicRecord
 */

const PAGE_RECORDS = 50;
/** The most records that a page holds. */
const RECORDS_MAX = 1000;
/** The most while it follows, since every update renders them all. */
const LIVE_RECORDS_MAX = 100;
const PREVIEW_CHARS_MAX = 300;
/** @type {[string, string][]} */
const STARTS = [
  ["", "Newest"],
  ["oldest", "Oldest"],
  ["offset", "Offset"],
  ["time", "Time"],
  ["live", "Follow live"],
];

class Search {
  /** @type {TopicRecord[]} */
  records = [];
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
      time: Math.max(0, new Date(view.param("time")).getTime() || 0),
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
      is_committed: Boolean(view.param("committed")),
      limit: PAGE_RECORDS,
    };
  }

  /** Starts, or continues from the cursor. */
  async run() {
    const [signal, body] = [
      AbortSignal.any([this.#stop.signal, this.view.signal]),
      { ...this.query, cursor: this.cursor },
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
 * @param {View} view
 * @param {string} name
 * @param {{data: Topic}} topic
 */
export function recordsTab(view, name, topic) {
  let search = new Search(view, name);
  const again = () => {
    search.stop();
    search = new Search(view, name);
    search.run();
  };
  const restart = (/** @type {HTMLFormElement} */ form) => (
    view.set({ offset: "", time: "", committed: "", ...valuesOf(form) }),
    again()
  );
  view.onchange = () => search.from === "newest" && again();
  const open = (/** @type {string} */ place) => {
    const [partition, offset] = place.split(":").map(Number);
    view.set({ record: place });
    perform(view, "", async () => recordDialog(view, name, await whole(view, name, partition, offset), topic.data));
  };
  search.run();
  if (view.param("record")) open(view.param("record"));
  return () => {
    const { state, problem, records, cursor } = search;
    const save = (/** @type {"csv" | "jsonl"} */ format) => () =>
      perform(view, "", () => exportAll(view, name, search.sorted(), format));
    const noMatch = search.unsearched ? "No searched record matches" : "No record matches";
    const nothing =
      state === "done"
        ? empty(
            search.total ? noMatch : "No records here",
            search.total ? "" : "Produce one, or follow the topic live.",
          )
        : empty(state === "running" ? "No records yet" : "No records were found before the stop");
    return [
      searchForm(view, topic.data, restart),
      Boolean(problem) && banner("bad", problem),
      search.unsearched > 0 && banner("warning", search.warning()),
      h(
        "div",
        { class: "card" },
        h(
          "div",
          { class: "toolbar" },
          h("span", { class: "muted grow", "data-state": state }, search.status()),
          state === "running" &&
            search.from !== "live" &&
            h("progress", { value: search.scanned, max: search.total || 1, "aria-label": "Scanned" }),
          state === "running" && button("Stop", () => search.stop()),
          button("Export CSV", save("csv"), { disabled: !records.length }),
          button("Export JSON", save("jsonl"), { disabled: !records.length }),
        ),
        records.length ? recordTable(search.sorted(), open) : nothing,
        Boolean(cursor) &&
          h(
            "div",
            { class: "pager" },
            records.length < RECORDS_MAX
              ? button("Load more", () => search.run())
              : "There are more. Narrow the search to see them.",
          ),
      ),
    ];
  };
}

/**
 * @param {View} view
 * @param {Topic} topic
 * @param {(form: HTMLFormElement) => void} restart
 */
function searchForm(view, { partitions }, restart) {
  const from = view.param("from");
  const onchange = (/** @type {{target: {form: HTMLFormElement}}} */ event) => restart(event.target.form);
  const onsubmit = (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => (
    event.preventDefault(),
    restart(event.target)
  );
  const text = (/** @type {string} */ name, placeholder = "") =>
    input(name, { value: view.param(name), placeholder, maxlength: 250 });
  return h(
    "form",
    { class: "card search", role: "search", onsubmit },
    field("From", select("from", STARTS, from, { onchange })),
    from === "offset" && field("Offset", input("offset", { type: "number", min: 0, value: view.param("offset") || 0 })),
    from === "time" && field("Time", input("time", { type: "datetime-local", step: 1, value: view.param("time") })),
    field(
      "Partition",
      select("partition", [["", "All"], ...partitions.map((it) => String(it.partition))], view.param("partition"), {
        onchange,
      }),
    ),
    field("Key contains", text("key")),
    field("Value contains", text("value")),
    field("Header contains", text("header", "name=value")),
    checkbox("Committed only", "committed", { checked: Boolean(view.param("committed")), onchange }),
    h("button", { class: "primary" }, "Search"),
  );
}

/**
 * @param {TopicRecord[]} records
 * @param {(place: string) => void} open
 */
function recordTable(records, open) {
  const preview = (/** @type {Part | null} */ part) =>
    part ? h("code", {}, part.text.slice(0, PREVIEW_CHARS_MAX)) : h("span", { class: "muted" }, "null");
  const opener = (/** @type {TopicRecord} */ it) =>
    button(timestamp(it.time), () => open(`${it.partition}:${it.offset}`), {
      class: "link",
      title: "Show this record",
    });
  return h(
    "div",
    { class: "records" },
    grid(
      "Records",
      [
        { name: "Time", cell: opener },
        { name: "Partition", kind: "number", cell: (it) => it.partition },
        { name: "Offset", kind: "number", cell: (it) => it.offset },
        { name: "Key", cell: (it) => preview(it.key) },
        { name: "Value", kind: "text", cell: (it) => preview(it.value) },
        { name: "Format", cell: (it) => it.value && badge(it.value.format) },
      ],
      records,
    ),
  );
}

/**
 * A record unshortened, and with its bytes.
 * @param {View} view
 * @param {string} topic
 * @param {number} partition
 * @param {number} offset
 * @returns {Promise<TopicRecord>}
 */
async function whole(view, topic, partition, offset) {
  let found;
  for await (const line of stream(
    "search",
    { topic, partition, from: { offset }, limit: 1, is_whole: true },
    view.signal,
  )) {
    if (line.record?.offset === offset) found = line.record;
  }
  if (!found) throw new Error(`Partition ${partition} has no record at offset ${offset}. It may have been deleted.`);
  return found;
}

/**
 * @param {View} view
 * @param {string} name
 * @param {TopicRecord} record
 * @param {Topic} topic
 */
function recordDialog(view, name, record, { operations, is_internal }) {
  const section = (/** @type {string} */ title, /** @type {Part | null} */ part) =>
    h(
      "section",
      {},
      h("h3", {}, title, part && badge(part.format), part && h("span", { class: "muted" }, bytes(part.size))),
      !part ? h("p", { class: "muted" }, "null") : isJson(part) ? json(part.text) : code(part.text),
    );
  dialog(view, {
    title: "Record",
    isWide: true,
    onclose: () => view.set({ record: "" }),
    content: () => [
      h(
        "p",
        { class: "muted", tabindex: -1, autofocus: true },
        `Partition ${record.partition} · offset ${record.offset} · ${timestamp(record.time)}`,
      ),
      section("Key", record.key),
      section("Value", record.value),
      record.headers.length > 0 &&
        h(
          "section",
          {},
          h("h3", {}, "Headers"),
          facts(
            record.headers.map(({ name, value }) => [
              name,
              [h("code", {}, value?.text ?? "null"), value?.format === "binary" && badge("base64")],
            ]),
          ),
        ),
    ],
    actions: () =>
      view.may("Write", operations) && !is_internal
        ? [
            { label: "Edit a copy", run: async () => produceDialog(view, name, record) },
            { label: "Resend", run: async () => resendDialog(view, name, record) },
          ]
        : [],
  });
}

/** @param {Part} part */
function isJson(part) {
  return part.format !== "string" && part.format !== "binary";
}

/**
 * @param {View} view
 * @param {string} topic
 * @param {TopicRecord[]} shown
 * @param {"csv" | "jsonl"} format
 */
async function exportAll(view, topic, shown, format) {
  const records = [];
  for (const it of shown) records.push(it.is_shortened ? await whole(view, topic, it.partition, it.offset) : it);
  const headers = (/** @type {TopicRecord} */ it) =>
    JSON.stringify(it.headers.map(({ name, value }) => ({ name, value: value?.text ?? null })));
  if (format === "csv") {
    const rows = records.map((it) => [
      it.partition,
      it.offset,
      new Date(it.time).toJSON(),
      it.key?.text ?? null,
      it.value?.text ?? null,
      headers(it),
    ]);
    return saveCsv(topic, [["partition", "offset", "time", "key", "value", "headers"], ...rows]);
  }
  // Parsing the JSON of a value would round its large numbers.
  const part = (/** @type {string} */ name, /** @type {Part | null} */ it) =>
    `"${name}":${it && isJson(it) ? it.text : JSON.stringify(it?.text ?? null)},"${name}_format":${JSON.stringify(it?.format ?? null)}`;
  saveJsonLines(
    topic,
    records.map(
      (it) =>
        `{"partition":${it.partition},"offset":${it.offset},"timestamp":${it.time},${part("key", it.key)},${part("value", it.value)},"headers":${headers(it)}}`,
    ),
  );
}
