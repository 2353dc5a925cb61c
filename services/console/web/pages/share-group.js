// The parts of a group's page that only a share group has: its backlog, its dead letters and their redrive.

import { stream } from "../api.js";
import { dialog } from "../dialog.js";
import { h } from "../dom.js";
import { count, counted, duration, rate, UNKNOWN } from "../format.js";
import { lagColumn, numbers, table } from "../table.js";
import { address, banner, button, card, checkbox, empty, facts, link, stats, volatile } from "../widgets.js";
import { configTable } from "./configuration.js";
import { GROUP_PREFIX } from "./dead-letters.js";

/** @import { View } from "../view.js" */
/** @import { Config } from "./configuration.js" */
/** @import { ShareGroup } from "./group.js" */
/**
 * @typedef {{topic: string, partition: number, start: number | null, lag: number | null, retrying: number | null,
 *   pending_dead_letters: number | null, age_ms: number | null}} Backlog
 * @typedef {{name: string, obstacle: string | null, letters: number | null}} DeadLetterTopic
 * @typedef {{redriven: number, unfinished: number, deleted: number, duplicates: number, invalid: number}} Report
 */

/** The messages of redrive.rs name it. */
const SKIP_LABEL = "Skip what has been deleted";

/** @param {ShareGroup} group */
export function backlogStats({ offsets, members, series }) {
  const known = offsets.filter((it) => it.lag !== null);
  const total = (/** @type {"lag" | "retrying"} */ field) =>
    known.length ? count(known.reduce((sum, it) => sum + (it[field] ?? 0), 0)) : UNKNOWN;
  const oldest = known.reduce((age, it) => Math.max(age, it.age_ms ?? -1), -1);
  const part = known.length < offsets.length ? `${count(known.length)} of ` : "";
  return stats([
    ["Lag", volatile(total("lag")), `unfinished in ${part}${counted(offsets.length, "partition")}`],
    ["Oldest", oldest < 0 ? UNKNOWN : duration(oldest), "unfinished record"],
    ["Retrying", total("retrying"), "after a failed delivery"],
    ["Progress", rate(series.at(-1)?.rate), "records finished"],
    ["Members", count(members.length), "share group"],
  ]);
}

/**
 * @param {View} view
 * @param {string} name
 * @param {ShareGroup} group
 * @param {Config[] | undefined} configs Missing if the user may not read them.
 */
export function queueCards(view, name, { offsets, operations, dead_letters }, configs) {
  const settings = configs?.filter((it) => /^(share|errors)\./.test(it.name));
  const pending = offsets.reduce((sum, it) => sum + (it.pending_dead_letters ?? 0), 0);
  return [
    card("Partitions", backlogTable(view, offsets)),
    dead_letters !== undefined &&
      card(
        "Dead letters",
        dead_letters
          ? deadLetterNotes(dead_letters, pending)
          : empty("No dead-letter topic", "Records at the delivery limit wait for a redrive as pending dead letters."),
        [
          Boolean(dead_letters?.letters) && lettersLink(name, dead_letters?.name ?? ""),
          (Boolean(dead_letters) || pending > 0) &&
            view.may("Read", operations) &&
            button("Redrive", () => redriveDialog(view, name)),
        ],
      ),
    card(
      "Queue settings",
      settings
        ? configTable(view, { kind: "group", name }, settings, operations)
        : empty("You do not have access to this", "It needs the permission DescribeConfigs on the group."),
    ),
  ];
}

/**
 * @param {DeadLetterTopic} topic
 * @param {number} pending
 */
function deadLetterNotes({ name, obstacle, letters }, pending) {
  const waiting = pending > 0 && ` Waiting to be written: ${counted(pending, "letter")}.`;
  if (obstacle) {
    const text = `No letter can be written to ${name}, since ${obstacle}. Until then, dead records stay unfinished.`;
    return h("div", { class: "note" }, banner("bad", text, waiting));
  }
  return h(
    "p",
    { class: "note" },
    "Rejected records and those at the delivery limit go to ",
    link("topics", name),
    letters === null ? "." : `, which has ${counted(letters, "letter")} of all its groups.`,
    waiting,
  );
}

/**
 * @param {string} group
 * @param {string} topic
 */
function lettersLink(group, topic) {
  const href = address(["topics", topic, "records"], { exactHeader: `${GROUP_PREFIX}group=${group}` });
  return h("a", { class: "button", href }, "Show letters");
}

/**
 * @param {View} view
 * @param {Backlog[]} rows
 */
function backlogTable(view, rows) {
  const start = (/** @type {Backlog} */ it) => {
    if (it.start === null) return UNKNOWN;
    const params = { from: "offset", partition: String(it.partition), offset: String(it.start) };
    const href = address(["topics", it.topic, "records"], params);
    return h("a", { href, title: "Show the oldest unfinished record" }, count(it.start));
  };
  return table(view, {
    id: "partitions",
    rows,
    none: empty("No partitions"),
    columns: [
      { name: "Topic", cell: (it) => link("topics", it.topic), sort: (it) => it.topic },
      numbers("Partition", (it) => it.partition),
      { name: "Start offset", kind: "number", cell: start },
      lagColumn("Lag", (it) => it.lag),
      numbers("Retrying", (it) => it.retrying),
      numbers("Pending dead letters", (it) => it.pending_dead_letters),
      numbers("Oldest", (it) => it.age_ms, duration),
    ],
  });
}

/**
 * A preview comes first. Closing the dialog stops a redrive, and the next one continues from there.
 * @param {View} view
 * @param {string} group
 */
function redriveDialog(view, group) {
  /** @type {{isPreview: boolean, fromBeginning: boolean, report: Report, is_complete?: boolean} | undefined} */
  let latest;
  const shownFor = (/** @type {Record<string, string>} */ values) =>
    latest && (!latest.isPreview || latest.fromBeginning === Boolean(values.all)) ? latest : undefined;

  const follow = async (/** @type {boolean} */ isPreview, /** @type {Record<string, string>} */ values) => {
    const fromBeginning = Boolean(values.all);
    const body = { group, from_beginning: fromBeginning, skips_deleted: Boolean(values.skip) };
    const route = isPreview ? "group/redrive/preview" : "group/redrive";
    let isComplete = false;
    for await (const line of stream(route, body, closed)) {
      latest = { ...line, isPreview, fromBeginning };
      isComplete = line.is_complete;
      render();
    }
    if (!isComplete) throw new Error("The connection was lost. Another redrive continues where this one has ended.");
  };

  const { render, closed } = dialog(view, {
    title: `Redrive dead letters of ${group}`,
    onclose: () => view.refresh(),
    content: (values) => {
      const shown = shownFor(values);
      return [
        h("p", {}, "The original records are delivered again, to this group only. Letters in a topic stay there."),
        checkbox("Include letters that were redriven before", "all"),
        checkbox(SKIP_LABEL, "skip"),
        shown && reportFacts(shown.report, shown.isPreview),
        shown?.isPreview &&
          shown.report.deleted > 0 &&
          !values.skip &&
          banner("warning", `A deleted record cannot be delivered. To give up its letter, select “${SKIP_LABEL}”.`),
        shown?.is_complete &&
          !shown.isPreview &&
          banner("good", `Redrove ${counted(shown.report.redriven, "record")}.`),
      ];
    },
    actions: (values) => {
      const shown = shownFor(values);
      if (!shown?.is_complete) return [{ label: "Preview", run: () => follow(true, values) }];
      if (!shown.isPreview) return [];

      const { redriven, deleted } = shown.report;
      const label = `Redrive ${counted(redriven, "record")}${deleted > 0 ? ` and skip ${count(deleted)}` : ""}`;
      return [{ label, run: () => follow(false, values), isDisabled: deleted > 0 ? !values.skip : redriven === 0 }];
    },
  });
}

/**
 * @param {Report} report
 * @param {boolean} isPreview
 */
function reportFacts(report, isPreview) {
  /** @type {[string, number][]} */
  const counts = [
    [isPreview ? "To redrive" : "Redriven", report.redriven],
    ["Still unfinished", report.unfinished],
    ["Deleted from their topic", report.deleted],
    ["Duplicate letters", report.duplicates],
    ["Invalid letters", report.invalid],
  ];
  return facts(
    counts.filter(([, number], row) => row === 0 || number).map(([label, number]) => [label, count(number)]),
  );
}
