// The list of groups, and one group with its lag, members and offsets.

import { call, get } from "../api.js";
import { chart } from "../chart.js";
import { confirm, dialog } from "../dialog.js";
import { h } from "../dom.js";
import { count, counted, duration, rate, short, UNKNOWN } from "../format.js";
import { internalSwitch, isInternalGroup, visibleRows } from "../internal.js";
import { grid, lagColumn, numbers, table } from "../table.js";
import { dateAndTime, parseTime } from "../time.js";
import {
  address,
  badge,
  banner,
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
  stateBadge,
  stats,
  timeField,
  volatile,
} from "../widgets.js";
import { backlogStats, queueCards } from "./share-group.js";

/** @import { View } from "../view.js" */
/** @import { Backlog, DeadLetterTopic } from "./share-group.js" */
/**
 * @typedef {{lag: number, lag_ms: number, rate: number}} Lag
 * @typedef {{name: string, type: string, state: string, members: number, topics: number, lag: Lag | null}} GroupRow
 * @typedef {{id: string, instance_id: string | null, client_id: string, host: string,
 *   assignment: Record<string, number[]>}} Member
 * @typedef {{topic: string, partition: number, committed: number | null, end: number | null,
 *   lag: number | null}} Position
 * @typedef {{state: string, protocol: string, assignor: string, operations: string[], members: Member[],
 *   rebalance: {time: number, reason: string} | null, series: (Lag & {time: number})[], silent: number[]}} Membership
 * @typedef {Membership & {is_share?: false, offsets: Position[]}} ConsumerGroup
 * @typedef {Membership & {is_share: true, offsets: Backlog[], dead_letters?: DeadLetterTopic | null}} ShareGroup
 * @typedef {ConsumerGroup | ShareGroup} Group
 * @typedef {{topic: string, partition: number, from: number | null, to: number, end: number}} Change
 */

/** @type {[string, string][]} */
const DESTINATIONS = [
  ["earliest", "Start"],
  ["latest", "End"],
  ["time", "Time"],
  ["offset", "Offset"],
  ["shift", "Shift by"],
];

/** @param {View} view */
export async function groupsPage(view) {
  /** @type {{data: {groups: GroupRow[], silent: number[], is_incomplete: boolean}}} */
  const list = await view.poll(() => get("groups"));
  const isInternal = (/** @type {GroupRow} */ group) => isInternalGroup(group.name, group.type);
  view.show(() => [
    heading("Groups"),
    incompleteList(list.data),
    h(
      "div",
      { class: "card" },
      table(view, {
        id: "groups",
        rows: visibleRows(view, list.data.groups, isInternal),
        text: (it) => it.name,
        tools: internalSwitch(view, list.data.groups.filter(isInternal)),
        none: empty(
          "No groups",
          view.session.has_authorizer
            ? "Only those that you may describe are listed."
            : "A group appears with its first consumer.",
        ),
        columns: [
          {
            name: "Group",
            cell: (it) => [link("groups", it.name), it.type === "share" && badge("Share group")],
            sort: (it) => it.name,
          },
          { name: "State", cell: (it) => stateBadge(it.state), sort: (it) => it.state },
          numbers("Members", (it) => it.members),
          numbers("Topics", (it) => it.topics),
          numbers("Progress", (it) => it.lag?.rate, rate),
          lagColumn("Lag", (it) => it.lag?.lag),
          lagColumn("Behind", (it) => it.lag?.lag_ms, duration),
        ],
      }),
    ),
  ]);
}

/**
 * @param {View} view
 * @param {string} name
 */
export async function groupPage(view, name) {
  /** @type {{data: Group}} */
  const group = await view.poll(() => get("group", name));
  const hasSettings = group.data.is_share && group.data.operations.includes("DescribeConfigs");
  const configs = hasSettings ? await view.poll(() => get("group/configs", name)) : undefined;
  /** @type {ReturnType<typeof dialog> | undefined} */
  let editor;
  view.show(() => {
    // What it may apply depends on the group's members and offsets.
    if (editor && !editor.closed.aborted) editor.render();

    const { state, operations, members, rebalance, series, silent } = group.data;
    return [
      heading(name, {
        parent: ["Groups", "groups"],
        status: stateBadge(state),
        actions: [
          view.may("Delete", operations) &&
            button("Delete", () => deleteDialog(view, name, group.data), { class: "danger" }),
          view.may("Read", operations) &&
            button("Edit offsets", () => (editor = offsetsDialog(view, name, group)), { class: "primary" }),
        ],
      }),
      silentBrokers(silent),
      group.data.is_share ? backlogStats(group.data) : lagStats(group.data),
      h(
        "div",
        { class: "columns" },
        chart(view, "Lag in records", series, { Now: (it) => it.lag }, short),
        chart(view, "Lag in time", series, { Now: (it) => it.lag_ms }, duration),
      ),
      card("Members", [
        rebalance &&
          h(
            "p",
            { class: "note" },
            h("strong", {}, `Last rebalance, ${dateAndTime(rebalance.time)}: `),
            rebalance.reason,
          ),
        memberTable(view, members),
      ]),
      group.data.is_share
        ? queueCards(view, name, group.data, configs?.data)
        : card("Offsets", offsetTable(view, group.data)),
    ];
  });
}

/** @param {ConsumerGroup} group */
function lagStats({ protocol, assignor, members, offsets, series }) {
  const isKnown = offsets.every((it) => it.lag !== null);
  // While a partition has no leader, the history does not advance.
  const now = isKnown ? series.at(-1) : undefined;
  return stats([
    [
      "Lag",
      volatile(count(isKnown ? offsets.reduce((sum, it) => sum + (it.lag ?? 0), 0) : null)),
      `records in ${counted(offsets.length, "partition")}`,
    ],
    ["Behind", volatile(duration(now?.lag_ms)), "age of the oldest unread record"],
    ["Progress", rate(now?.rate), "records committed"],
    ["Members", count(members.length), [protocol, assignor].filter(Boolean).join(", ")],
  ]);
}

/**
 * Several members may have the same client id.
 * @param {Member | undefined} member
 */
function memberName(member) {
  if (!member) return UNKNOWN;
  return [h("span", { class: "name" }, member.client_id), h("small", {}, member.instance_id ?? member.id)];
}

/**
 * @param {View} view
 * @param {Member[]} rows
 */
function memberTable(view, rows) {
  const assigned = (/** @type {Member} */ it) =>
    Object.entries(it.assignment).map(([topic, partitions]) =>
      h("div", {}, link("topics", topic), ` ${partitions.join(", ")}`),
    );
  return table(view, {
    id: "members",
    rows,
    none: empty("No consumer is running"),
    columns: [
      { name: "Client", cell: memberName },
      { name: "Host", cell: (it) => it.host.replace(/^\//, "") },
      { name: "Partitions", cell: assigned },
    ],
  });
}

/**
 * @param {View} view
 * @param {ConsumerGroup} group
 */
function offsetTable(view, { offsets, members }) {
  const owners = new Map(
    members.flatMap((member) =>
      Object.entries(member.assignment).flatMap(([topic, partitions]) =>
        partitions.map((it) => [`${topic}:${it}`, member]),
      ),
    ),
  );
  const next = (/** @type {Position} */ it) =>
    address(["topics", it.topic, "records"], {
      from: "offset",
      partition: String(it.partition),
      offset: String(it.committed),
    });
  return table(view, {
    id: "offsets",
    rows: offsets,
    none: empty("No committed offsets"),
    columns: [
      { name: "Topic", cell: (it) => link("topics", it.topic), sort: (it) => it.topic },
      numbers("Partition", (it) => it.partition),
      {
        name: "Committed",
        kind: "number",
        cell: (it) =>
          it.committed === null
            ? UNKNOWN
            : h("a", { href: next(it), title: "Show the next records" }, count(it.committed)),
      },
      numbers("End", (it) => it.end),
      lagColumn("Lag", (it) => it.lag),
      { name: "Client", cell: (it) => memberName(owners.get(`${it.topic}:${it.partition}`)) },
    ],
  });
}

/**
 * Only what the preview shows can be applied.
 * @param {View} view
 * @param {string} name
 * @param {{data: Group}} group
 */
function offsetsDialog(view, name, group) {
  const topics = [...new Set(group.data.offsets.map((it) => it.topic))];
  /** @type {{of: string, positions: string, changes: Change[]} | undefined} */
  let preview;
  const positions = () => group.data.offsets.map((it) => ("start" in it ? it.start : it.committed)).join();
  // While members commit, a preview cannot be applied anyway, and stays to be read.
  const isOutdated = () => preview && group.data.members.length === 0 && preview.positions !== positions();
  const changesFor = (/** @type {object} */ values) =>
    preview?.of === JSON.stringify(values) && !isOutdated() ? preview.changes : undefined;
  return dialog(view, {
    title: `Edit offsets of ${name}`,
    isWide: true,
    content: (values) => [
      group.data.members.length > 0 && banner("warning", "Offsets can be changed only while the group has no members."),
      isOutdated() && banner("warning", "The group's offsets have changed since the preview."),
      group.data.is_share &&
        h("p", {}, "Every record from the new offset on is delivered, even if it was finished before."),
      h(
        "div",
        { class: "fields" },
        field("Topic", select("topic", [["", "All of the group"], ...topics])),
        field("Partition", input("partition", { type: "number", min: 0, placeholder: "All" })),
        field("Move to", select("to", DESTINATIONS)),
        values.to === "time" && timeField(0, { required: true }),
        ["offset", "shift"].includes(values.to) && field("Number", input("number", { type: "number", required: true })),
      ),
      previewTable(changesFor(values), group.data),
    ],
    actions: (values) => {
      const { topic, partition, to, time, number } = values;
      const amount = to === "time" ? parseTime(time) : Number(number);
      const body = {
        topic: topic || null,
        partition: partition ? Number(partition) : null,
        to: to === "earliest" || to === "latest" ? to : { [to]: amount },
      };
      const look = async () => {
        const changes = await call("POST", "group/preview", { name, body });
        preview = { of: JSON.stringify(values), positions: positions(), changes };
      };
      const changes = changesFor(values);
      if (!changes) return [{ label: "Preview", run: look }];
      const run = async () => (
        await call("POST", "group/offsets", { name, body: changes }),
        `Changed ${counted(changes.length, "offset")} of ${name}.`
      );
      return [
        {
          label: `Apply to ${counted(changes.length, "partition")}`,
          run,
          isDestructive: true,
          isDisabled: !changes.length || group.data.members.length > 0,
        },
      ];
    },
  });
}

/**
 * @param {Change[] | undefined} changes
 * @param {Group} group
 */
function previewTable(changes, { is_share }) {
  const effect = (/** @type {Change} */ { from, to, end }) => {
    if (is_share) return `Delivers ${count(end - to)}`;
    if (from === null) return "New";
    return from === to ? "No change" : to < from ? `Reads ${count(from - to)} again` : `Skips ${count(to - from)}`;
  };
  return (
    changes &&
    grid(
      "Preview",
      [
        { name: "Topic", cell: (it) => h("span", { class: "name" }, it.topic) },
        numbers("Partition", (it) => it.partition),
        numbers("Now", (it) => it.from),
        numbers("New", (it) => it.to),
        numbers("New lag", (it) => it.end - it.to),
        { name: "Effect", cell: effect },
      ],
      changes,
    )
  );
}

/**
 * @param {View} view
 * @param {string} name
 * @param {Group} group
 */
function deleteDialog(view, name, { offsets, is_share }) {
  const committed = offsets.filter((it) => "committed" in it && it.committed !== null).length;
  confirm(view, {
    verb: "Delete",
    noun: "group",
    name,
    losesData: true,
    consequence: is_share
      ? `Its progress in ${counted(offsets.length, "partition")} will be deleted. Its consumers then start where share.auto.offset.reset says.`
      : `Its ${counted(committed, "committed offset")} will be deleted. Its consumers then start where auto.offset.reset says.`,
    run: async () => {
      await call("DELETE", "group", { name });
      view.go(address(["groups"]));
      return `Deleted ${name}.`;
    },
  });
}
