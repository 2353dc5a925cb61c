// Searches and follows the records of a topic.

import { dialog, perform } from "../dialog.js";
import { h } from "../dom.js";
import { saveCsv, saveJsonLines } from "../export.js";
import { bytes, count, counted } from "../format.js";
import { grid } from "../table.js";
import { parseTime, timestamp } from "../time.js";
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
  notify,
  select,
  timeField,
  valuesOf,
} from "../widgets.js";
import { causeOf, isDeadLetter, originOf } from "./dead-letters.js";
import { produceDialog } from "./produce.js";
import { committedRecord, RECORDS_MAX, Search, whole } from "./record-search.js";
import { resendDialog, resendManyDialog } from "./resend.js";

/** @import { Column } from "../table.js" */
/** @import { View } from "../view.js" */
/** @import { Part, TopicRecord } from "./record-search.js" */
/** @import { Topic } from "./topic.js" */

const PREVIEW_CHARS_MAX = 300;
/** @type {[string, string][]} */
const STARTS = [
  ["", "Newest"],
  ["oldest", "Oldest"],
  ["offset", "Offset"],
  ["time", "Time"],
  ["live", "Follow live"],
];

/** @type {[string, string][]} */
const DECODERS = [
  ["", "Automatic"],
  ["string", "UTF-8"],
  ["latin1", "Latin-1"],
  ["hex", "Hexadecimal"],
  ["binary", "Base64"],
  ["int16", "Int16"],
  ["int32", "Int32"],
  ["int64", "Int64"],
  ["uint32", "UInt32"],
  ["uint64", "UInt64"],
  ["float", "Float"],
  ["double", "Double"],
  ["uuid", "UUID"],
];

/**
 * @param {View} view
 * @param {string} name
 * @param {{data: Topic}} topic
 */
export function recordsTab(view, name, topic) {
  let search = new Search(view, name);
  let topicId = topic.data.id;
  const again = () => {
    search.discard();
    search = new Search(view, name);
    search.start();
  };
  const restart = (/** @type {HTMLFormElement} */ form) => {
    const values = valuesOf(form);
    // In UTC, so that a shared address means the same time to everybody.
    const time = values.time ? new Date(parseTime(values.time)).toISOString() : "";
    view.set({ offset: "", uncommitted: "", ...values, time });
    again();
  };
  view.onchange = () => search.from === "newest" && again();
  const open = (/** @type {string} */ place) => {
    const [partition, offset] = place.split(":").map(Number);
    view.set({ record: place });
    perform(view, "", async () =>
      recordDialog(view, name, await whole(search.query, partition, offset, view.signal), topic.data),
    );
  };
  search.start();
  if (view.param("record")) open(view.param("record"));
  return () => {
    // The topic was deleted and created again. A search updates the page, so it starts after this rendering.
    if (topic.data.id !== topicId) {
      topicId = topic.data.id;
      queueMicrotask(again);
    }

    search.dropDeleted(topic.data);
    const { state, problem, records, cursor } = search;
    const save = (/** @type {"csv" | "jsonl"} */ format) => () =>
      perform(view, "", () => exportAll(view, search, format));
    const noMatch = search.unsearched ? "No searched record matches" : "No record matches";
    const nothing =
      state === "done"
        ? empty(
            search.total ? noMatch : "No records here",
            search.total ? "" : "Produce one, or follow the topic live.",
          )
        : empty(state === "stopped" ? "No records were found before the stop" : "No records yet");
    return [
      searchForm(view, topic.data, restart),
      Boolean(problem) && banner(state === "reconnecting" ? "warning" : "bad", problem),
      Boolean(search.outcomeProblem) &&
        banner("warning", `It is unknown which records are committed. ${search.outcomeProblem}`),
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
          ["running", "reconnecting"].includes(state) && button("Stop", () => search.stop()),
          !view.session.is_read_only && resendControls(view, search),
          button("Export CSV", save("csv"), { disabled: !records.length }),
          button("Export JSON", save("jsonl"), { disabled: !records.length }),
        ),
        records.length ? recordTable(view, search, open) : nothing,
        Boolean(cursor) &&
          h(
            "div",
            { class: "pager" },
            records.length < RECORDS_MAX
              ? [
                  button("Load more", () => search.run()),
                  button(`Load up to ${count(RECORDS_MAX)}`, () => search.runToLimit()),
                ]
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
    input(name, { value: view.param(name), placeholder, maxlength: 1000 });
  return h(
    "form",
    { class: "card search", role: "search", onsubmit },
    field("From", select("from", STARTS, from, { onchange })),
    from === "offset" && field("Offset", input("offset", { type: "number", min: 0, value: view.param("offset") || 0 })),
    from === "time" && timeField(parseTime(view.param("time"))),
    field(
      "Partition",
      select("partition", [["", "All"], ...partitions.map((it) => String(it.partition))], view.param("partition"), {
        onchange,
      }),
    ),
    field("Key decoder", select("keyDecoder", DECODERS, view.param("keyDecoder"), { onchange })),
    field("Value decoder", select("valueDecoder", DECODERS, view.param("valueDecoder"), { onchange })),
    checkbox("Uncommitted too", "uncommitted", { checked: Boolean(view.param("uncommitted")), onchange }),
    h(
      "div",
      { class: "fields" },
      field("Key equals", text("exactKey")),
      field("Key contains", text("key")),
      field("Value contains", text("value")),
      field("Header equals", text("exactHeader", "name=value")),
      field("Header contains", text("header", "name=value")),
      field("Fields", text("fields", "customer.id = 7 and total > 9.5")),
      h("button", { class: "primary" }, "Search"),
    ),
  );
}

/**
 * A reader of this topic may be able to write to another, so the dialog checks the permission.
 * @param {View} view
 * @param {Search} search
 */
function resendControls(view, search) {
  const { records, query } = search;
  const selected = records.filter((record) => search.selected.has(record));
  const label = selected.length > 0 ? `Resend ${count(selected.length)} selected` : "Resend selected";
  return [
    checkbox("Select all loaded", "all", {
      checked: selected.length > 0 && selected.length === records.length,
      disabled: records.length === 0,
      onchange: (event) => search.select(records, event.target.checked),
    }),
    button(label, () => resendManyDialog(view, query.topic, selected), { disabled: selected.length === 0 }),
  ];
}

/** @param {Part | null} part */
export function preview(part) {
  if (!part) return h("span", { class: "muted" }, "null");
  return [part.problem ? badge("wrong size", "warning") : null, h("code", {}, part.text.slice(0, PREVIEW_CHARS_MAX))];
}

/** @param {TopicRecord} record */
function outcomeBadge({ outcome }) {
  if (outcome === "aborted") return badge("Aborted", "bad");
  return outcome === "pending" && badge("Behind an open transaction", "warning");
}

/**
 * @param {View} view
 * @param {Search} search
 * @param {(place: string) => void} open
 */
function recordTable(view, search, open) {
  const selector = (/** @type {TopicRecord} */ record) =>
    !view.session.is_read_only &&
    h("input", {
      type: "checkbox",
      checked: search.selected.has(record),
      "aria-label": `Select offset ${record.offset} of partition ${record.partition}`,
      onchange: (event) => search.select([record], event.target.checked),
    });
  const opener = (/** @type {TopicRecord} */ it) =>
    button(timestamp(it.time), () => open(`${it.partition}:${it.offset}`), {
      class: "link",
      title: "Show this record",
    });
  // A letter without a copy of its record has nothing but headers.
  /** @type {Column<TopicRecord>[]} */
  const letterColumns = [
    { name: "Origin", cell: originOf },
    { name: "Cause", kind: "prose", cell: causeOf },
  ];
  return h(
    "div",
    { class: "records" },
    grid(
      "Records",
      [
        { name: "Time", cell: (it) => [selector(it), opener(it), outcomeBadge(it)] },
        { name: "Partition", kind: "number", cell: (it) => it.partition },
        { name: "Offset", kind: "number", cell: (it) => it.offset },
        ...(search.records.some(isDeadLetter) ? letterColumns : []),
        { name: "Key", cell: (it) => preview(it.key) },
        { name: "Value", kind: "text", cell: (it) => preview(it.value) },
        { name: "Format", cell: (it) => it.value && badge(it.value.format) },
      ],
      search.sorted(),
    ),
  );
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
      part?.problem && banner("warning", `It is shown in hexadecimal, since ${part.problem}.`),
      !part ? h("p", { class: "muted" }, "null") : isJson(part) ? json(part.text) : code(part.text),
    );
  // It is read without the chosen decoders, since the form writes only the formats that are detected.
  const edit = async () => produceDialog(view, name, await committedRecord(name, record));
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
    actions: () => [
      ...(view.may("Write", operations) && !is_internal ? [{ label: "Edit a copy", run: edit }] : []),
      ...(view.session.is_read_only ? [] : [{ label: "Resend", run: async () => resendDialog(view, name, record) }]),
    ],
  });
}

/** @param {Part} part */
function isJson(part) {
  return ["json", "avro", "jsonschema", "protobuf"].includes(part.format);
}

/**
 * @param {View} view
 * @param {Search} search
 * @param {"csv" | "jsonl"} format
 */
async function exportAll(view, search, format) {
  await search.runToLimit();
  const { topic } = search.query;
  const isComplete = search.state === "done" && !search.cursor;
  const records = [];
  for (const it of search.sorted()) {
    records.push(it.is_shortened ? await whole(search.query, it.partition, it.offset, view.signal) : it);
  }
  if (!isComplete) {
    notify(`The export has only the ${counted(records.length, "record")} on this page. More may match.`, {
      isLasting: true,
    });
  }

  const header = (/** @type {TopicRecord["headers"][number]} */ { name, value }) => ({
    name,
    value: value?.text ?? null,
    format: value?.format === "binary" ? "binary" : undefined,
  });
  const headers = (/** @type {TopicRecord} */ it) => JSON.stringify(it.headers.map(header));
  if (format === "csv") {
    const rows = records.map((it) => [
      it.partition,
      it.offset,
      new Date(it.time).toJSON(),
      it.key?.text ?? null,
      it.value?.text ?? null,
      headers(it),
      it.key?.format ?? null,
      it.value?.format ?? null,
    ]);
    const columns = ["partition", "offset", "time", "key", "value", "headers", "key_format", "value_format"];
    return saveCsv(topic, [columns, ...rows]);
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
