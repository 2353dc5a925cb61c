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
  field,
  heading,
  input,
  notify,
  select,
  textarea,
  valuesOf,
} from "../widgets.js";
import { mayAlterConnector, showsObstacle } from "./connector.js";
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
  /** @type {Record<string, string>} */
  const initial =
    existing === undefined
      ? { "connector.class": view.param("class") }
      : await forward("connect", "GET", path`/connectors/${existing}/config`);
  const kind = initial["connector.class"];
  /** @type {(config: object) => Promise<Validation>} */
  const validate = (config) => forward("connect", "PUT", path`/connector-plugins/${kind}/config/validate`, config);
  const keys = (await validate(initial)).configs.filter((it) => it.definition.name !== "connector.class");
  const defined = new Set(["connector.class", ...keys.map((it) => it.definition.name)]);
  const others = Object.entries(initial).filter(([key, value]) => !defined.has(key) && !value.includes("\n"));
  /** @type {Validation | undefined} */
  let checked;
  let problem = "";

  const submit = async (/** @type {HTMLFormElement} */ form, /** @type {boolean} */ saves) => {
    const config = configOf(initial, others, valuesOf(form));
    try {
      [checked, problem] = [await validate(config), ""];
      if (saves && checked.error_count === 0) {
        if (existing === undefined) await forward("connect", "POST", "/connectors", { name: config.name, config });
        else await forward("connect", "PUT", path`/connectors/${existing}/config`, config);
        notify(`Saved ${config.name}.`);
        view.go(address(existing === undefined ? ["connectors"] : ["connectors", existing]));
      }
    } catch (error) {
      problem = messageOf(error);
    }
    view.update();
  };

  const control = (/** @type {Key} */ key) =>
    keyField(
      key,
      initial,
      checked?.configs.find((it) => it.definition.name === key.definition.name)?.value.errors ?? [],
      existing !== undefined,
    );
  const isMain = (/** @type {Key} */ { definition, value }) =>
    definition.required || definition.name === "topics" || definition.name in initial || value.errors.length > 0;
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
      h("div", { role: "status" }, problem ? banner("bad", problem) : checked && verdict(checked)),
      h(
        "div",
        { class: "actions" },
        h("button", { type: "button", onclick: (event) => submit(event.target.form, false) }, "Validate"),
        h("button", { class: "primary" }, existing === undefined ? "Create" : "Save"),
      ),
    ),
  ]);
}

/** @param {View} view */
async function chooseClass(view) {
  const plugins = offered(await forward("connect", "GET", "/connector-plugins"));
  const choices = (/** @type {string} */ type) =>
    h(
      "div",
      { class: "choices" },
      plugins
        .filter((it) => it.type === type)
        .map((it) =>
          h(
            "a",
            { href: address(["connector-form"], { class: it.class }) },
            h("strong", {}, purposeOf(it.class)),
            h("small", {}, it.class),
          ),
        ),
    );
  view.show(() => [
    heading("Create connector", {
      parent: ["Connectors", "connectors"],
      actions: button("Cancel", () => history.back()),
    }),
    card("Sources write to topics", choices("source")),
    card("Sinks read from topics", choices("sink")),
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
    documentation,
  ]);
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
