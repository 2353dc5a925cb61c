// A connector's offsets. They stay JSON text throughout, since a position in a database's log may have 64 bits.

import { callForText, path } from "../api.js";
import { confirm, dialog } from "../dialog.js";
import { h } from "../dom.js";
import { checkJson, jsonChildren } from "../format.js";
import { table } from "../table.js";
import { button, card, empty, field, input, link, textarea } from "../widgets.js";

/** @import { Column } from "../table.js" */
/** @import { View } from "../view.js" */
/** @import { Status } from "./connector.js" */
/** @typedef {Record<string, string>} Entry Its `partition` and its `offset`, each as JSON. */

/** @type {Column<Entry>[]} */
const SOURCE_COLUMNS = [
  { name: "Source partition", cell: ({ partition }) => h("code", {}, partition) },
  { name: "Offset", cell: ({ offset }) => h("code", {}, offset) },
];

/** @type {Column<Entry>[]} */
const SINK_COLUMNS = [
  { name: "Topic", cell: ({ partition }) => link("topics", JSON.parse(partition).kafka_topic) },
  { name: "Partition", kind: "number", cell: ({ partition }) => JSON.parse(partition).kafka_partition },
  { name: "Next offset", kind: "number", cell: ({ offset }) => jsonChildren(offset).kafka_offset },
];

/**
 * @param {View} view
 * @param {string} name
 * @param {boolean} mayAlter
 */
export async function offsetsTab(view, name, mayAlter) {
  const entries = await view.poll(async () => {
    const { offsets } = jsonChildren(await request("GET", name));
    return Object.values(jsonChildren(offsets)).map(jsonChildren);
  });

  return (/** @type {Status} */ status) => {
    const disabled = status.connector.state !== "STOPPED";
    const edit = (/** @type {Entry} */ entry) =>
      mayAlter && button("Change", () => editDialog(view, status, entry), { disabled });
    return card(
      "Committed offsets",
      [
        mayAlter && disabled && h("p", { class: "note" }, "Stop the connector to change its offsets."),
        table(view, {
          id: "offsets",
          rows: entries.data,
          none: empty("No offsets", "The connector has committed none, or they have been reset."),
          columns: [
            ...(status.type === "sink" ? SINK_COLUMNS : SOURCE_COLUMNS),
            { name: "Actions", kind: "actions", cell: edit },
          ],
        }),
      ],
      mayAlter && button("Reset all", () => resetDialog(view, name), { class: "danger", disabled }),
    );
  };
}

/**
 * @param {string} method
 * @param {string} name
 * @param {string} [body]
 */
function request(method, name, body) {
  return callForText("POST", "connect", { body: { method, target: path`/connectors/${name}/offsets`, body } });
}

/**
 * @param {View} view
 * @param {Status} status
 * @param {Entry} entry
 */
function editDialog(view, { name, type }, { partition, offset }) {
  const isSink = type === "sink";
  const save = async (/** @type {string} */ json) => {
    checkJson("offset", json);
    await request("PATCH", name, `{"offsets":[{"partition":${partition},"offset":${json}}]}`);
    return `Changed an offset of ${name}.`;
  };

  dialog(view, {
    title: "Change offset",
    content: () => [
      h("p", { class: "subject" }, h("code", {}, partition)),
      field(
        "Offset",
        isSink
          ? input("offset", { type: "number", min: 0, required: true, value: jsonChildren(offset).kafka_offset })
          : textarea("offset", offset, { rows: 4, required: true }),
        "An earlier offset delivers records again, and a later one skips them. Without one, the partition starts anew.",
      ),
    ],
    actions: (values) => [
      { label: "Delete offset", isDestructive: true, run: () => save("null") },
      { label: "Save", run: () => save(isSink ? `{"kafka_offset":${values.offset}}` : values.offset) },
    ],
  });
}

/**
 * @param {View} view
 * @param {string} name
 */
function resetDialog(view, name) {
  confirm(view, {
    verb: "Reset",
    noun: "offsets",
    name,
    losesData: true,
    consequence:
      "All its offsets will be deleted. When it resumes, it starts like a new connector, and may deliver everything again.",
    run: async () => {
      await request("DELETE", name);
      return `Reset the offsets of ${name}.`;
    },
  });
}
