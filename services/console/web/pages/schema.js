// The registry's subjects, their versions, and the compatibility of a new one.

import { forward, path } from "../api.js";
import { confirm, dialog } from "../dialog.js";
import { diff } from "../diff.js";
import { h } from "../dom.js";
import { counted, indentJson } from "../format.js";
import { numbers, table } from "../table.js";
import {
  address,
  badge,
  banner,
  button,
  card,
  code,
  empty,
  facts,
  field,
  heading,
  input,
  json,
  link,
  select,
  stats,
  textarea,
} from "../widgets.js";

/** @import { View } from "../view.js" */
/**
 * @typedef {{subject: string, version: number, id: number, schema: string, schemaType?: string,
 *   references?: {name: string, subject: string, version: number}[]}} Version
 */

const TYPES = new Map([
  ["AVRO", "Avro"],
  ["PROTOBUF", "Protobuf"],
  ["JSON", "JSON Schema"],
]);
const LEVELS = ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

/** @param {View} view */
export async function schemasPage(view) {
  /** @type {{data: Version[]}} */
  const list = await view.poll(() => forward("registry", "GET", "/schemas?latestOnly=true"));
  view.show(() => [
    heading("Schemas", {
      actions: !view.session.is_read_only && button("Register schema", () => versionDialog(view), { class: "primary" }),
    }),
    h(
      "div",
      { class: "card" },
      table(view, {
        id: "subjects",
        rows: list.data,
        text: (it) => it.subject,
        none: empty("No schemas", "Serializers register theirs with their first record."),
        columns: [
          { name: "Subject", cell: (it) => link("schemas", it.subject), sort: (it) => it.subject },
          { name: "Type", cell: (it) => badge(typeOf(it)), sort: typeOf },
          numbers("Latest version", (it) => it.version),
          numbers("Id", (it) => it.id, String),
        ],
      }),
    ),
  ]);
}

/**
 * @param {View} view
 * @param {string} subject
 */
export async function schemaPage(view, subject) {
  /** @type {Map<number, Version>} */
  const loaded = new Map();
  const resource = await view.poll(async () => {
    /** @type {number[]} */
    const numbers = await forward("registry", "GET", path`/subjects/${subject}/versions`);
    const config = await forward("registry", "GET", path`/config/${subject}?defaultToGlobal=true`);
    const chosen = (/** @type {string} */ name) => numbers.find((it) => String(it) === view.param(name));
    const wanted = [numbers.at(-1), chosen("version") ?? numbers.at(-1), chosen("compare")];
    for (const number of wanted) {
      if (number && !loaded.has(number))
        loaded.set(number, await forward("registry", "GET", path`/subjects/${subject}/versions/${number}`));
    }
    const [latest, shown, other] = /** @type {[Version, Version, Version?]} */ (
      wanted.map((it) => loaded.get(it ?? 0))
    );
    return { numbers, level: String(config.compatibilityLevel), latest, shown, other };
  });
  const onchange = (/** @type {{target: HTMLSelectElement}} */ { target }) => (
    view.set({ [target.name]: target.value }),
    view.refresh()
  );
  view.show(() => {
    const { numbers, level, latest, shown, other } = resource.data;
    const options = (/** @type {string} */ label) =>
      numbers.toReversed().map((it) => /** @type {[string, string]} */ ([String(it), `${label} ${it}`]));
    const isWritable = !view.session.is_read_only;
    return [
      heading(subject, {
        parent: ["Schemas", "schemas"],
        status: badge(typeOf(shown)),
        actions: [
          isWritable && button("Set compatibility", () => levelDialog(view, subject, level)),
          isWritable && button("Delete", () => deleteDialog(view, subject, numbers.length), { class: "danger" }),
          button(isWritable ? "Check or add a version" : "Check a version", () => versionDialog(view, latest), {
            class: "primary",
          }),
        ],
      }),
      stats([
        ["Version", shown.version, `of ${counted(numbers.length, "version")}`],
        ["Id", shown.id],
        ["Compatibility", level],
      ]),
      card(
        other ? `Changes from version ${other.version} to ${shown.version}` : "Definition",
        other ? difference(other, shown) : shown.schemaType === "PROTOBUF" ? code(shown.schema) : json(shown.schema),
        [
          select("version", options("Version"), String(shown.version), { "aria-label": "Version", onchange }),
          select("compare", [["", "No comparison"], ...options("Compare with")], view.param("compare"), {
            "aria-label": "Compare with",
            onchange,
          }),
        ],
      ),
      Boolean(shown.references?.length) &&
        card(
          "References",
          facts(
            (shown.references ?? []).map((it) => [it.name, [link("schemas", it.subject), `, version ${it.version}`]]),
          ),
        ),
    ];
  });
}

/** @param {Version} version */
function typeOf({ schemaType }) {
  return TYPES.get(schemaType ?? "AVRO") ?? "";
}

/** @param {Version} version */
function readable({ schema, schemaType }) {
  return schemaType === "PROTOBUF"
    ? schema
    : indentJson(schema)
        .map(([, piece]) => piece)
        .join("");
}

/**
 * @param {Version} before
 * @param {Version} after
 */
function difference(before, after) {
  const tags = /** @type {const} */ ({ "+": "ins", "-": "del", " ": "span" });
  return code(
    diff(readable(before), readable(after)).map(([sign, line]) =>
      h(tags[sign], { class: "diff" }, `${sign} ${line}\n`),
    ),
  );
}

/**
 * @param {View} view
 * @param {Version} [latest] Without one, the subject is new.
 */
function versionDialog(view, latest) {
  /** @type {{of: string, is_compatible: boolean, messages?: string[]} | undefined} */
  let verdict;
  dialog(view, {
    title: latest ? `New version of ${latest.subject}` : "Register schema",
    isWide: true,
    content: ({ schema }) => [
      !latest &&
        h(
          "div",
          { class: "fields" },
          field("Subject", input("subject", { required: true, placeholder: "orders-value" })),
          field("Type", select("type", [...TYPES])),
        ),
      field("Schema", textarea("schema", latest ? readable(latest) : "", { rows: 16, required: true })),
      verdict &&
        verdict.of === schema &&
        h(
          "div",
          { role: "status" },
          verdict.is_compatible
            ? banner("good", "It is compatible.")
            : banner(
                "warning",
                h("strong", {}, "It is not compatible."),
                h(
                  "ul",
                  {},
                  reasons(verdict.messages ?? []).map((it) => h("li", {}, it)),
                ),
              ),
        ),
    ],
    actions: ({ subject = latest?.subject ?? "", type = latest?.schemaType, schema }) => {
      const body = { schema, schemaType: type, references: latest?.references };
      const check = async () =>
        void (verdict = {
          of: schema,
          ...(await forward("registry", "POST", path`/compatibility/subjects/${subject}/versions?verbose=true`, body)),
        });
      const register = async () => {
        const { id } = await forward("registry", "POST", path`/subjects/${subject}/versions`, body);
        view.go(address(["schemas", subject]));
        return `Registered with id ${id}.`;
      };
      return [
        ...(latest ? [{ label: "Check compatibility", run: check }] : []),
        ...(view.session.is_read_only ? [] : [{ label: "Register", run: register }]),
      ];
    },
  });
}

/**
 * The registry's messages have the format of Confluent's, and end with a copy of the old schema.
 * @param {string[]} messages
 */
function reasons(messages) {
  const described = messages.map((it) => /description:['"](.*?)['"](, additionalInfo|\}$)/s.exec(it)?.[1] ?? it);
  return described.filter((it) => !/^\{(oldSchema|validateFields)/.test(it));
}

/**
 * @param {View} view
 * @param {string} subject
 * @param {string} level
 */
function levelDialog(view, subject, level) {
  dialog(view, {
    title: `Compatibility of ${subject}`,
    content: () =>
      field(
        "Level",
        select("compatibility", LEVELS, level),
        "With BACKWARD, new readers can read old records. With FORWARD, old readers can read new ones. TRANSITIVE checks against all versions.",
      ),
    actions: ({ compatibility }) => [
      {
        label: "Save",
        run: async () => {
          await forward("registry", "PUT", path`/config/${subject}`, { compatibility });
          return `${subject} has the level ${compatibility}.`;
        },
      },
    ],
  });
}

/**
 * @param {View} view
 * @param {string} name
 * @param {number} versions
 */
function deleteDialog(view, name, versions) {
  confirm(view, {
    verb: "Delete",
    noun: "subject",
    name,
    losesData: true,
    consequence: `Its ${counted(versions, "version")} will be soft-deleted. Existing records stay readable, since their schemas keep their ids.`,
    run: async () => {
      await forward("registry", "DELETE", path`/subjects/${name}`);
      view.go(address(["schemas"]));
      return `Deleted ${name}.`;
    },
  });
}
