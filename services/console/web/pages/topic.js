// The list of topics, and one topic with its partitions, consumers and configuration.

import { forward, get, path } from "../api.js";
import { chart } from "../chart.js";
import { confirm, dialog, perform } from "../dialog.js";
import { h } from "../dom.js";
import { byteRate, bytes, count, counted, duration, rate, recordRate } from "../format.js";
import { internalSwitch, isInternalTopic, visibleRows } from "../internal.js";
import { lagColumn, numbers, table } from "../table.js";
import {
  address,
  badge,
  button,
  card,
  empty,
  field,
  heading,
  incompleteList,
  input,
  link,
  select,
  silentBrokers,
  stats,
  tabs,
} from "../widgets.js";
import { configurationTab } from "./configuration.js";
import { produceDialog } from "./produce.js";
import { recordsTab } from "./records.js";
import { emptyDialog } from "./topic-empty.js";

/** @import { Child } from "../dom.js" */
/** @import { View } from "../view.js" */
/**
 * @typedef {{records_in: number, bytes_in: number, bytes_out: number}} Rates
 * @typedef {Rates & {bytes: number, offsets: number | null}} Traffic
 * @typedef {{group: string, topic: string, lag?: number, lag_ms?: number, rate?: number}} Reading
 * @typedef {{name: string, partitions: number, replicas: number, unhealthy: number, traffic: Traffic | null,
 *   lag: number | null}} TopicRow
 * @typedef {object} Topic
 * @property {string} id
 * @property {string[]} operations
 * @property {boolean} is_internal
 * @property {{partition: number, leader: number, replicas: number[], isr: number[], start: number | null,
 *   end: number | null}[]} partitions
 * @property {Traffic | null} traffic
 * @property {(Rates & {time: number})[]} series
 * @property {Reading[]} lags
 * @property {number[]} silent
 * @property {boolean} is_incomplete
 */

/** @param {View} view */
export async function topicsPage(view) {
  /** @type {{data: {topics: TopicRow[], silent: number[]}}} */
  const list = await view.poll(() => get("topics"));
  const isInternal = (/** @type {TopicRow} */ topic) => isInternalTopic(topic.name);
  view.show(() => [
    heading("Topics", {
      actions: !view.session.is_read_only && button("Create topic", () => createDialog(view), { class: "primary" }),
    }),
    silentBrokers(list.data.silent),
    h(
      "div",
      { class: "card" },
      table(view, {
        id: "topics",
        rows: visibleRows(view, list.data.topics, isInternal),
        text: (it) => it.name,
        tools: internalSwitch(view, list.data.topics.filter(isInternal)),
        none: empty(
          "No topics",
          view.session.has_authorizer
            ? "Only those that you may describe are listed."
            : "Create one, or produce to it.",
        ),
        columns: [
          {
            name: "Name",
            sort: (it) => it.name,
            cell: (it) => [
              link("topics", it.name),
              it.unhealthy > 0 && badge(`${count(it.unhealthy)} unhealthy`, "warning"),
            ],
          },
          numbers("Partitions", (it) => it.partitions),
          numbers("Replicas", (it) => it.replicas),
          numbers("Size", (it) => it.traffic?.bytes, bytes),
          numbers("Offsets", (it) => it.traffic?.offsets),
          numbers("Records in", (it) => it.traffic?.records_in, rate),
          numbers("Bytes in", (it) => it.traffic?.bytes_in, byteRate),
          lagColumn("Largest lag", (it) => it.lag),
        ],
      }),
    ),
  ]);
}

/**
 * @param {View} view
 * @param {string} name
 * @param {string} [tab]
 */
export async function topicPage(view, name, tab) {
  /** @type {{data: Topic}} */
  const topic = await view.poll(() => get("topic", name));
  const { operations, is_internal } = topic.data;
  const may = (/** @type {string} */ operation) => view.may(operation, topic.data.operations) && !is_internal;
  const current = tab ?? (operations.includes("Read") ? "records" : "overview");
  const lacking = (/** @type {string} */ operation) =>
    !operations.includes(operation) &&
    (() =>
      h(
        "div",
        { class: "card" },
        empty("You do not have access to this", `It needs the permission ${operation} on the topic.`),
      ));
  /** @type {() => Child} */
  let content = () => overview(view, topic.data);
  if (current === "records") content = lacking("Read") || recordsTab(view, name, topic);
  if (current === "configuration")
    content = lacking("DescribeConfigs") || (await configurationTab(view, { kind: "topic", name }, operations));
  view.show(() => [
    heading(name, {
      parent: ["Topics", "topics"],
      actions: [
        h("a", { class: "button", href: address(["flow"], { around: `topic:${name}` }) }, "Show in flow"),
        may("Alter") && button("Add partitions", () => growDialog(view, name, topic.data.partitions.length)),
        may("Delete") &&
          button("Empty", () => perform(view, "", () => emptyDialog(view, name, topic.data)), { class: "danger" }),
        may("Delete") && button("Delete", () => deleteDialog(view, name, topic.data), { class: "danger" }),
        may("Write") && button("Produce", () => produceDialog(view, name), { class: "primary" }),
      ],
    }),
    tabs(["topics", name], { records: "Records", overview: "Overview", configuration: "Configuration" }, current),
    h("div", { class: "page" }, content()),
  ]);
}

/**
 * @param {View} view
 * @param {Topic} topic
 */
function overview(view, { partitions, traffic, series, lags, silent, is_incomplete }) {
  const replica = (/** @type {number} */ id, /** @type {number[]} */ isr) =>
    isr.includes(id) ? badge(String(id)) : badge(`${id} out of sync`, "warning");
  return [
    incompleteList({ silent, is_incomplete }),
    stats([
      ["Size", bytes(traffic?.bytes), "of all replicas"],
      ["Offsets", count(offsetsOf(partitions)), `in ${counted(partitions.length, "partition")}`],
      ["Produced", byteRate(traffic?.bytes_in), traffic && recordRate(traffic.records_in)],
      ["Consumed", byteRate(traffic?.bytes_out)],
    ]),
    h(
      "div",
      { class: "columns" },
      chart(view, "Throughput", series, { In: (it) => it.bytes_in, Out: (it) => it.bytes_out }, byteRate),
      card(
        "Consumer groups",
        table(view, {
          id: "groups",
          rows: lags,
          none: empty("No group has committed an offset"),
          columns: [
            { name: "Group", cell: (it) => link("groups", it.group), sort: (it) => it.group },
            lagColumn("Lag", (it) => it.lag),
            lagColumn("Behind", (it) => it.lag_ms, duration),
          ],
        }),
      ),
    ),
    card(
      "Partitions",
      table(view, {
        id: "partitions",
        rows: partitions,
        columns: [
          { name: "Partition", cell: (it) => h("strong", {}, it.partition), sort: (it) => it.partition },
          { name: "Leader", cell: (it) => (it.leader < 0 ? badge("None", "bad") : it.leader) },
          { name: "Replicas", cell: (it) => it.replicas.map((id) => replica(id, it.isr)) },
          numbers("Start offset", (it) => it.start),
          numbers("End offset", (it) => it.end),
        ],
      }),
    ),
  ];
}

/**
 * Null while a partition is unavailable.
 * @param {Topic["partitions"]} partitions
 */
function offsetsOf(partitions) {
  const sizes = partitions.flatMap(({ start, end }) => (start === null || end === null ? [] : [end - start]));
  return sizes.length === partitions.length ? sizes.reduce((sum, size) => sum + size, 0) : null;
}

/** @param {View} view */
function createDialog(view) {
  const optional = { type: "number", min: 1, placeholder: "Default" };
  dialog(view, {
    title: "Create topic",
    content: () => [
      field("Name", input("name", { required: true })),
      h(
        "div",
        { class: "fields" },
        field("Partitions", input("partitions", optional)),
        field("Replicas", input("replicas", optional)),
      ),
      field(
        "Cleanup",
        select("policy", [
          ["", "Default"],
          ["delete", "Delete old records"],
          ["compact", "Keep the newest of each key"],
        ]),
      ),
    ],
    actions: ({ name, partitions, replicas, policy }) => [
      {
        label: "Create",
        run: async () => {
          await forward("rest", "POST", view.v3("/topics"), {
            topic_name: name,
            partitions_count: Number(partitions) || undefined,
            replication_factor: Number(replicas) || undefined,
            configs: policy ? [{ name: "cleanup.policy", value: policy }] : [],
          });
          view.go(address(["topics", name]));
          return `Created ${name}.`;
        },
      },
    ],
  });
}

/**
 * @param {View} view
 * @param {string} name
 * @param {number} present
 */
function growDialog(view, name, present) {
  dialog(view, {
    title: "Add partitions",
    content: () =>
      field(
        "Partitions in all",
        input("total", { type: "number", min: present + 1, value: present + 1, required: true }),
        "Partitions cannot be removed again, and new records of a key may go to another partition than its earlier ones.",
      ),
    actions: ({ total }) => [
      {
        label: "Add",
        run: async () => {
          await forward("rest", "PATCH", view.v3(path`/topics/${name}`), { partitions_count: Number(total) });
          return `${name} has ${total} partitions.`;
        },
      },
    ],
  });
}

/**
 * @param {View} view
 * @param {string} name
 * @param {Topic} topic
 */
function deleteDialog(view, name, { partitions, lags }) {
  const offsets = offsetsOf(partitions);
  const records = offsets === null ? "all records" : `up to ${counted(offsets, "record")}`;
  const readers =
    lags.length > 0 &&
    ` It is read by ${lags
      .slice(0, 5)
      .map((it) => it.group)
      .join(", ")}${lags.length > 5 ? " and others" : ""}.`;
  confirm(view, {
    verb: "Delete",
    noun: "topic",
    name,
    losesData: true,
    consequence: [
      `Its ${counted(partitions.length, "partition")} with ${records} will be deleted permanently.`,
      readers,
    ],
    run: async () => {
      await forward("rest", "DELETE", view.v3(path`/topics/${name}`));
      view.go(address(["topics"]));
      return `Deleted ${name}.`;
    },
  });
}
