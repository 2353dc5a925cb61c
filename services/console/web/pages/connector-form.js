// Creates or edits a connector, with a form that is made from its class's key definitions.

import { ApiError, forward, messageOf, path } from "../api.js";
import { h } from "../dom.js";
import { counted } from "../format.js";
import {
  address,
  badge,
  banner,
  button,
  card,
  code,
  field,
  heading,
  input,
  notify,
  select,
  textarea,
  valuesOf,
} from "../widgets.js";
import { mayAlterConnector, problems, showsObstacle } from "./connector.js";
import { offered, purposeOf } from "./connector-classes.js";

/** @import { View } from "../view.js" */
/**
 * @typedef {{name: string, type: string, required: boolean, default_value: string | null,
 *   documentation: string | null, group: string | null}} Definition
 * @typedef {{definition: Definition, value: {errors: string[], recommended_values: string[]}}} Key
 * @typedef {{error_count: number, configs: Key[], warnings?: {key: string, message: string}[]}} Validation
 */

/** The field for the keys that have no definition. No key has a space in its name. */
const OTHERS = "other keys";

/**
 * @param {View} view
 * @param {string} [existing]
 */
export async function connectorFormPage(view, existing) {
  if (showsObstacle(view)) return;
  if (!(await mayAlterConnector(view, existing)))
    throw new ApiError(403, "You may not create or change this connector.");
  if (existing === undefined && !view.param("class")) return chooseClass(view);
  const { initial, revision, failures } =
    existing === undefined
      ? { initial: { "connector.class": view.param("class") }, revision: undefined, failures: [] }
      : await readConnector(existing);
  const kind = initial["connector.class"];
  /** @type {(config: object) => Promise<Validation>} */
  const validate = (config) => forward("connect", "PUT", path`/connector-plugins/${kind}/config/validate`, config);
  const keys = (await validate(initial)).configs.filter((it) => it.definition.name !== "connector.class");
  const defined = new Set(["connector.class", ...keys.map((it) => it.definition.name)]);
  const others = Object.entries(initial).filter(([key, value]) => !defined.has(key) && !value.includes("\n"));
  /** @type {Validation | undefined} */
  let checked;
  let problem = "";
  let hasConflict = false;

  const submit = async (/** @type {HTMLFormElement} */ form, /** @type {boolean} */ saves) => {
    const config = configOf(initial, others, valuesOf(form));
    try {
      [checked, problem] = [await validate(config), ""];
      if (saves && checked.error_count === 0) {
        if (existing === undefined) await forward("connect", "POST", "/connectors", { name: config.name, config });
        else await forward("connect", "PUT", configPath(existing, revision), config);
        notify(`Saved ${config.name}.`);
        view.go(address(existing === undefined ? ["connectors"] : ["connectors", existing]));
      }
    } catch (error) {
      problem = messageOf(error);
      hasConflict = existing !== undefined && error instanceof ApiError && error.status === 409;
    }

    view.update();
    for (const invalid of form.querySelectorAll("[aria-invalid]")) invalid.closest("details")?.setAttribute("open", "");
  };

  const control = (/** @type {Key} */ key) =>
    keyField(
      key,
      initial,
      checked?.configs.find((it) => it.definition.name === key.definition.name)?.value.errors ?? [],
      existing !== undefined,
    );
  // A failure often names the keys that would repair it. A key without a dot could be any word.
  const named = new Set(failures.join(" ").match(/\w+(?:\.\w+)+|\w+(?==)/g));
  const isMain = (/** @type {Key} */ { definition: { name, required }, value }) =>
    required || name === "topics" || name in initial || named.has(name) || value.errors.length > 0;
  const rest = keys.filter((it) => !isMain(it));
  // The class's own keys come after the common ones, and matter most.
  const groups = [...new Set(rest.map((it) => it.definition.group))].reverse();
  const onsubmit = (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => (
    event.preventDefault(),
    submit(event.target, true)
  );
  view.show(() => [
    heading(existing === undefined ? "Create connector" : `Edit ${existing}`, {
      parent: ["Connectors", "connectors"],
      status: badge(purposeOf(kind)),
    }),
    h(
      "form",
      { class: "page", onsubmit },
      failures.map((failure) => banner("bad", h("strong", {}, "The connector does not work"), code(failure))),
      card("Main keys", h("div", { class: "keys" }, keys.filter(isMain).map(control))),
      h(
        "div",
        { class: "card" },
        groups.map((group, at) =>
          h(
            "details",
            { open: at === 0 },
            h("summary", {}, group ?? "More"),
            h("div", { class: "keys" }, rest.filter((it) => it.definition.group === group).map(control)),
          ),
        ),
        h(
          "details",
          { open: others.length > 0 },
          h("summary", {}, "Other keys"),
          h(
            "div",
            { class: "keys" },
            field(
              "Keys of transforms, converters and clients",
              textarea(OTHERS, others.map((it) => it.join("=")).join("\n"), {
                rows: 5,
                placeholder: "key=value, one in each line",
              }),
            ),
          ),
        ),
      ),
      h("div", { role: "status" }, problem ? problemBanner(problem, hasConflict) : checked && verdict(checked)),
      h(
        "div",
        { class: "actions" },
        h("button", { type: "button", onclick: (event) => submit(event.target.form, false) }, "Validate"),
        h("button", { class: "primary" }, existing === undefined ? "Create" : "Save"),
      ),
    ),
  ]);
}

/**
 * @param {string} name
 * @returns {Promise<{initial: Record<string, string>, revision?: number, failures: string[]}>}
 */
async function readConnector(name) {
  const [{ config, revision }, status] = await Promise.all([
    forward("connect", "GET", path`/connectors/${name}?expand=revision`),
    forward("connect", "GET", path`/connectors/${name}/status`),
  ]);
  return { initial: config, revision, failures: problems(status) };
}

/**
 * With a revision, Connect rejects the change if the connector has been edited or deleted since.
 * @param {string} name
 * @param {number} [revision] Workers before 0.2.0 have none.
 */
function configPath(name, revision) {
  return path`/connectors/${name}/config` + (revision === undefined ? "" : `?revision=${revision}`);
}

/**
 * @param {string} problem
 * @param {boolean} hasConflict
 */
function problemBanner(problem, hasConflict) {
  if (!hasConflict) return banner("bad", problem);
  const reload = button("Discard these changes and reload", () => location.reload());
  return banner("bad", `Nothing was saved. ${problem}. `, reload);
}

/** @param {View} view */
async function chooseClass(view) {
  /** @type {{class: string, type: string}[]} */
  const all = await forward("connect", "GET", "/connector-plugins");
  const plugins = offered(all);
  const formOf = (/** @type {{class: string}} */ plugin) => address(["connector-form"], { class: plugin.class });
  const others = all
    .filter((plugin) => !plugins.includes(plugin))
    .map((plugin) => h("p", { class: "note" }, h("a", { class: "name", href: formOf(plugin) }, plugin.class)));
  const choices = (/** @type {string} */ type) =>
    h(
      "div",
      { class: "choices" },
      plugins
        .filter((it) => it.type === type)
        .map((it) => h("a", { href: formOf(it) }, h("strong", {}, purposeOf(it.class)), h("small", {}, it.class))),
    );
  view.show(() => [
    heading("Create connector", {
      parent: ["Connectors", "connectors"],
      actions: button("Cancel", () => history.back()),
    }),
    card("Sources write to topics", choices("source")),
    card("Sinks read from topics", choices("sink")),
    others.length > 0 &&
      h("div", { class: "card" }, h("details", {}, h("summary", {}, "The same with other vendors' keys"), others)),
  ]);
}

/**
 * @param {Key} key
 * @param {Record<string, string>} initial
 * @param {string[]} errors
 * @param {boolean} exists
 */
function keyField({ definition, value }, initial, errors, exists) {
  const { name, type, required, default_value, documentation } = definition;
  const [present, props] = [initial[name] ?? "", { "aria-invalid": errors.length > 0 && "true" }];
  const choices = type === "BOOLEAN" ? ["true", "false"] : type === "STRING" ? value.recommended_values : [];
  const control = present.includes("\n")
    ? textarea(name, present, { ...props, rows: 4 })
    : choices.length
      ? select(
          name,
          [
            ["", `Default${default_value ? ` (${default_value})` : ""}`],
            ...new Set([...choices, present].filter(Boolean)),
          ],
          present,
          props,
        )
      : input(name, {
          ...props,
          value: present,
          placeholder: default_value,
          readonly: exists && name === "name",
          type: type === "PASSWORD" && "password",
        });
  return field(required ? `${name} (required)` : name, control, [
    errors.length > 0 && h("strong", { class: "error" }, errors.join(" "), " "),
    ...withCode(documentation ?? ""),
  ]);
}

/** @param {string} text With code between backticks. */
function withCode(text) {
  return text.split(/`([^`]*)`/).map((piece, index) => (index % 2 ? h("code", {}, piece) : piece));
}

/**
 * A key whose field has not changed stays as it is, even if it is empty or has no field.
 * @param {Record<string, string>} initial
 * @param {[string, string][]} others
 * @param {Record<string, string>} values
 */
function configOf(initial, others, { [OTHERS]: lines, ...fields }) {
  const config = new Map(Object.entries(initial));
  others.forEach(([key]) => config.delete(key));
  for (const [key, value] of Object.entries(fields)) {
    if (value) config.set(key, value);
    else if (initial[key]) config.delete(key);
  }
  for (const [key, value = ""] of lines
    .split("\n")
    .filter((it) => it.trim())
    .map((it) => it.split(/=(.*)/s)))
    config.set(key.trim(), value);
  return Object.fromEntries(config);
}

/** @param {Validation} validation */
function verdict({ error_count, configs, warnings = [] }) {
  const errors = configs.flatMap((it) => it.value.errors.map((error) => `${it.definition.name}: ${error}`));
  const lines = [...errors, ...warnings.map((it) => `${it.key} ${it.message}`)];
  const title = error_count ? `The configuration has ${counted(error_count, "error")}.` : "The configuration is valid.";
  return banner(
    lines.length ? "warning" : "good",
    h("strong", {}, title),
    lines.length > 0 &&
      h(
        "ul",
        {},
        lines.map((it) => h("li", {}, it)),
      ),
  );
}
