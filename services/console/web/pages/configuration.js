// The configuration of a topic, a broker or a group.

import { call, forward, get, path } from "../api.js";
import { dialog } from "../dialog.js";
import { h } from "../dom.js";
import { bytes, duration } from "../format.js";
import { table } from "../table.js";
import { badge, button, field, input } from "../widgets.js";

/** @import { View } from "../view.js" */
/**
 * @typedef {{kind: "topic" | "broker" | "group", name: string}} Resource
 * @typedef {{name: string, value: string | null, source: number, is_own: boolean, is_read_only: boolean,
 *   is_sensitive: boolean, documentation: string | null}} Config
 */

/**
 * By Kafka's code for the source of a value.
 * @type {Record<number, string>}
 */
const SOURCES = { 1: "Topic", 2: "Broker", 3: "All brokers", 4: "Static", 8: "Group" };

/**
 * @param {View} view
 * @param {Resource} resource
 * @param {string[]} operations
 */
export async function configurationTab(view, resource, operations) {
  /** @type {{data: Config[]}} */
  const configs = await view.poll(() => get(`${resource.kind}/configs`, resource.name));
  return () => h("div", { class: "card" }, configTable(view, resource, configs.data, operations));
}

/**
 * @param {View} view
 * @param {Resource} resource
 * @param {Config[]} configs
 * @param {string[]} operations
 */
export function configTable(view, resource, configs, operations) {
  const edit = (/** @type {Config} */ it) =>
    view.may("AlterConfigs", operations) &&
    !it.is_read_only &&
    !it.is_sensitive &&
    button("Edit", () => configDialog(view, resource, it), { "aria-label": `Edit ${it.name}` });
  return table(view, {
    id: "keys",
    rows: configs.toSorted((a, b) => Number(b.is_own) - Number(a.is_own) || a.source - b.source),
    text: (it) => `${it.name} ${it.documentation}`,
    columns: [
      { name: "Key", cell: (it) => [h("code", {}, it.name), h("small", {}, it.documentation)] },
      {
        name: "Value",
        cell: (it) => (it.is_sensitive ? badge("Hidden") : [h("code", {}, it.value), h("small", {}, readable(it))]),
      },
      { name: "Source", cell: (it) => badge(SOURCES[it.source] ?? "Default", it.is_own ? "good" : "neutral") },
      { name: "Actions", kind: "actions", cell: edit },
    ],
  });
}

/** @param {Config} config */
function readable({ name, value }) {
  const number = Number(value);
  if (!(number >= 1000)) return "";
  if (number >= Number.MAX_SAFE_INTEGER) return "No limit";
  return name.endsWith(".ms") ? duration(number) : name.endsWith(".bytes") ? bytes(number) : "";
}

/**
 * @param {View} view
 * @param {Resource} resource
 * @param {Config} config
 */
function configDialog(view, { kind, name }, config) {
  const target = view.v3(path`/${kind}s/${name}/configs/${config.name}`);
  const store = (/** @type {string | null} */ value) => {
    // The REST proxy has no route for the configuration of groups.
    if (kind === "group") return call("POST", "group/config", { name, body: { key: config.name, value } });
    return value === null ? forward("rest", "DELETE", target) : forward("rest", "PUT", target, { value });
  };
  const reset = async () => (await store(null), `${config.name} has its default again.`);
  const mayDelete = /^(log\.)?(retention\.|cleanup\.policy)/.test(config.name);
  dialog(view, {
    title: config.name,
    content: ({ value }) => [
      h("p", {}, config.documentation),
      field("Value", input("value", { value: config.value }), readable({ ...config, value }) || " "),
      mayDelete &&
        h("p", {}, h("strong", {}, `Records of ${kind} ${name} beyond the new setting are deleted permanently.`)),
    ],
    actions: ({ value }) => [
      ...(config.is_own ? [{ label: "Restore default", run: reset }] : []),
      { label: "Save", run: async () => (await store(value), `Saved ${config.name}.`) },
    ],
  });
}
