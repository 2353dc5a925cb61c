// The registry's subjects, their versions, and the compatibility of a new one.

import { ApiError, forward, path } from "../api.js";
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

/** @import { Values } from "../dialog.js" */
/** @import { Props } from "../dom.js" */
/** @import { View } from "../view.js" */
/**
 * @typedef {{name: string, subject: string, version: number}} Reference
 * @typedef {{subject: string, version: number, id: number, schema: string, schemaType?: string,
 *   references?: Reference[]}} Version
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
  const list = await view.poll(() => latestVersions(""));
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

/**
 * The latest version of each subject, in any context, whose name starts with a prefix.
 * @param {string} prefix
 * @returns {Promise<Version[]>}
 */
function latestVersions(prefix) {
  return forward("registry", "GET", path`/schemas?latestOnly=true&subjectPrefix=:*:${prefix}`);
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
    content: (values) => [
      !latest &&
        h(
          "div",
          { class: "fields" },
          field("Subject", input("subject", { required: true, placeholder: "orders-value" })),
          field("Type", select("type", [...TYPES])),
        ),
      field("Schema", textarea("schema", latest ? readable(latest) : "", { rows: 14, required: true })),
      referenceFields(latest?.references ?? [], values),
      verdict?.of === JSON.stringify(values) &&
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
    actions: (values) => {
      const { subject = latest?.subject ?? "", type = latest?.schemaType, schema } = values;
      const body = { schema, schemaType: type, references: referenceRows(values).filter(isFilled) };
      const check = async () =>
        void (verdict = {
          of: JSON.stringify(values),
          ...(await forward("registry", "POST", path`/compatibility/subjects/${subject}/versions?verbose=true`, body)),
        });
      const register = async () => {
        const registered = await registerNew(subject, body);
        view.go(address(["schemas", registered.subject]));
        return `Registered with id ${registered.id}, as version ${registered.version}.`;
      };
      return [
        ...(latest ? [{ label: "Check compatibility", run: check }] : []),
        ...(view.session.is_read_only ? [] : [{ label: "Register", run: register }]),
      ];
    },
  });
}

/**
 * Fails if the subject has the schema already. The registry then changes nothing, and responds as for a new version.
 * @param {string} subject
 * @param {object} body
 * @returns {Promise<Version>}
 */
async function registerNew(subject, body) {
  const before = await latestVersions(subject.replace(/^:\.[^:]*:/, ""));
  const registered = await forward("registry", "POST", path`/subjects/${subject}/versions`, body);
  const latest = before.find((version) => version.subject === registered.subject);
  if (!latest || registered.version > latest.version) return registered;

  throw new Error(
    `Nothing was registered: version ${registered.version} has this schema. The latest is still ${latest.version}.`,
  );
}

/**
 * A row for each reference, and an empty one for the next.
 * @param {Reference[]} initial
 * @param {Values} values
 */
function referenceFields(initial, values) {
  const entered = referenceRows(values);
  const length = Math.max(initial.length, entered.findLastIndex(isFilled) + 1) + 1;
  const row = (/** @type {number} */ index) => {
    const control = (/** @type {keyof Reference} */ key, /** @type {Props} */ props) =>
      input(`reference.${index}.${key}`, {
        value: initial[index]?.[key],
        required: entered[index] && isFilled(entered[index]),
        ...props,
      });
    return h(
      "div",
      { class: "fields" },
      field(`Reference ${index + 1}`, control("name", { placeholder: "Type name, import or URL" })),
      field(`Subject of reference ${index + 1}`, control("subject", {})),
      field(`Version of reference ${index + 1}`, control("version", { type: "number", min: 1 })),
    );
  };
  const rows = Array.from({ length }, (_, index) => row(index));
  return h("section", {}, rows);
}

/**
 * @param {Values} values
 * @returns {Reference[]}
 */
function referenceRows(values) {
  const rows = [];
  for (let index = 0; `reference.${index}.name` in values; index++) {
    const [name, subject, version] = ["name", "subject", "version"].map((key) => values[`reference.${index}.${key}`]);
    rows.push({ name, subject, version: Number(version) });
  }
  return rows;
}

/** @param {Reference} reference */
function isFilled({ name, subject, version }) {
  return Boolean(name || subject || version);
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
      { label: "Restore default", run: () => restoreDefaultLevel(subject) },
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
 * Returns the notice.
 * @param {string} subject
 */
async function restoreDefaultLevel(subject) {
  await forward("registry", "DELETE", path`/config/${subject}?levelOnly=true`).catch((error) => {
    // A subject without settings has the default level already.
    if (!(error instanceof ApiError && error.status === 404)) throw error;
  });
  return `${subject} has the default level.`;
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
