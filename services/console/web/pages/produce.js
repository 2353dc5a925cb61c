// Writes one record, through the REST proxy.

import { call, forward, messageOf, path } from "../api.js";
import { dialog } from "../dialog.js";
import { h } from "../dom.js";
import { checkJson, indentJson, toBase64 } from "../format.js";
import { banner, field, input, select, textarea } from "../widgets.js";

/** @import { Values } from "../dialog.js" */
/** @import { View } from "../view.js" */
/** @import { Part, TopicRecord } from "./record-search.js" */
/** @typedef {TopicRecord["headers"][number]} Header */

/** What precedes the value of a binary header in the form. */
const BASE64 = "base64:";

/** @type {[string, string][]} */
const FORMATS = [
  ["string", "Text"],
  ["json", "JSON"],
  ["schema", "Latest schema"],
  ["binary", "Base64"],
  ["null", "Null"],
];

/**
 * @param {View} view
 * @param {string} topic
 * @param {TopicRecord} [model] A record to start from.
 */
export async function produceDialog(view, topic, model) {
  const { subjects, problem } = await findSubjects(topic);
  const hasSchema = (/** @type {string} */ part) => subjects.includes(`${topic}-${part}`);
  const formatOf = (/** @type {Part | null | undefined} */ part, /** @type {string} */ usual) =>
    part === undefined ? usual : !part ? "null" : FORMATS.some(([it]) => it === part.format) ? part.format : "schema";
  const keyFormat = formatOf(model?.key, hasSchema("key") ? "schema" : "string");
  const valueFormat = formatOf(model?.value, hasSchema("value") ? "schema" : "json");
  const text = model?.value?.text ?? "";
  const value = ["json", "schema"].includes(valueFormat)
    ? indentJson(text)
        .map(([, piece]) => piece)
        .join("")
    : text;
  const headers = model?.headers.map(headerLine).join("\n") ?? "";
  const key = model?.key?.text ?? "";

  // An input drops line breaks.
  const hasSameKey = (/** @type {Values} */ values) => values.key === key.replace(/[\r\n]/g, "");
  // Clients hash keys differently, so only the original shows where the records of its key are.
  const defaultPartition = (/** @type {Values} */ values) => (model && hasSameKey(values) ? model.partition : null);
  const schemaWarning = (/** @type {string} */ part, /** @type {string} */ format) =>
    hasSchema(part) &&
    ["string", "json"].includes(format) &&
    banner("warning", `Consumers that expect the schema of ${topic}-${part} cannot read a ${part} in this format.`);

  dialog(view, {
    title: `Produce to ${topic}`,
    isWide: true,
    content: (values) => [
      h(
        "div",
        { class: "fields" },
        field("Key", input("key", { value: key, disabled: values.keyFormat === "null" })),
        field("Key format", select("keyFormat", FORMATS, keyFormat)),
        field("Value format", select("valueFormat", FORMATS, valueFormat)),
        field(
          "Partition",
          input("partition", { type: "number", min: 0, placeholder: partitionHint(defaultPartition(values)) }),
        ),
      ),
      Boolean(problem) && banner("warning", `It is unknown whether the topic has a schema. ${problem}`),
      Boolean(values.key) && schemaWarning("key", values.keyFormat),
      schemaWarning("value", values.valueFormat),
      field(
        "Value",
        textarea("value", value, { rows: 10, disabled: values.valueFormat === "null" }),
        values.valueFormat === "schema" && `As JSON. It is written with the latest version of ${topic}-value.`,
      ),
      field(
        "Headers",
        textarea("headers", headers, { rows: 2, placeholder: "name=value, one in each line" }),
        model && "A key, a value or a header that is not edited is copied byte for byte.",
      ),
    ],
    actions: (values) => [
      {
        label: "Produce",
        run: async () => {
          const keepsKey = model && values.keyFormat === keyFormat && hasSameKey(values);
          // A text area turns each line break into a line feed.
          const keepsValue =
            model && values.valueFormat === valueFormat && values.value === value.replace(/\r\n?/g, "\n");
          // An edited part names its schema in its own bytes, and the old header would take precedence.
          const outdated = model ? [!keepsKey && "__key_schema_id", !keepsValue && "__value_schema_id"] : [];
          return send(view, topic, {
            key: keepsKey
              ? copy(model.key)
              : encode("key", values.key ? values.keyFormat : "null", values.key, model?.key?.message),
            value: keepsValue
              ? copy(model.value)
              : encode("value", values.valueFormat, values.value, model?.value?.message),
            partition: values.partition ? Number(values.partition) : defaultPartition(values),
            headers: parseHeaders(values.headers, model?.headers ?? []).filter(({ name }) => !outdated.includes(name)),
          });
        },
      },
    ],
  });
}

/**
 * The subjects that may be those of a topic. The form also works without the registry.
 * @param {string} topic
 * @returns {Promise<{subjects: string[], problem?: string}>}
 */
async function findSubjects(topic) {
  try {
    return { subjects: await forward("registry", "GET", path`/subjects?subjectPrefix=${topic}-`) };
  } catch (error) {
    return { subjects: [], problem: messageOf(error) };
  }
}

/** @param {number | null} partition */
function partitionHint(partition) {
  return partition === null ? "By key" : `${partition}, as the original`;
}

/**
 * Writes the same bytes again, and returns the notice.
 * @param {View} view
 * @param {string} topic
 * @param {TopicRecord} record
 * @param {number | null} partition
 * @param {string | null} time In RFC 3339.
 */
export function sendCopy(view, topic, { key, value, headers }, partition, time) {
  return send(view, topic, { key: copy(key), value: copy(value), headers: headers.map(copyHeader), partition, time });
}

/** @param {Part | null} part */
function copy(part) {
  return encode("", part ? "binary" : "null", part?.base64 ?? "");
}

/** @param {Header} header */
function copyHeader({ name, value }) {
  return { name, value: value?.base64 ?? null };
}

/**
 * A header as one line of the form. Line breaks become their symbols, and a null header has only its name.
 * @param {Header} header
 */
function headerLine({ name, value }) {
  const line = value ? `${name}=${value.format === "binary" ? BASE64 : ""}${value.text}` : name;
  return line.replaceAll("\n", "␊").replaceAll("\r", "␍") || "=";
}

/**
 * The headers in the form. A line that is still that of one of `originals` stands for its bytes.
 * @param {string} text
 * @param {Header[]} originals
 */
function parseHeaders(text, originals) {
  const unused = [...originals];
  const lines = text.split("\n").filter(Boolean);
  return lines.map((line) => {
    const position = unused.findIndex((header) => headerLine(header) === line);
    if (position >= 0) return copyHeader(unused.splice(position, 1)[0]);

    const restored = line.replaceAll("␊", "\n").replaceAll("␍", "\r");
    const [name, value = ""] = restored.split(/=(.*)/s);
    const wasBinary = originals.some((header) => header.name === name && header.value?.format === "binary");
    return { name, value: wasBinary && value.startsWith(BASE64) ? value.slice(BASE64.length) : toBase64(value) };
  });
}

/**
 * A key or a value of the v3 API, as text. JSON is only checked, since parsing would round its large numbers.
 * @param {string} name
 * @param {string} format
 * @param {string} text
 * @param {string} [message] The name of a Protobuf message. The default is the first of the schema.
 */
function encode(name, format, text, message) {
  if (format === "null") return "null";
  if (format === "string" || format === "binary") return JSON.stringify({ type: format.toUpperCase(), data: text });
  checkJson(name, text);
  // With other white space it would be another key.
  if (name === "key" && format === "json") return encode(name, "string", text);
  const compact = indentJson(text)
    .map(([kind, piece]) => (kind === "plain" ? piece.replace(/\s/g, "") : piece))
    .join("");
  const choice = format === "json" ? '"type":"JSON"' : `"message":${JSON.stringify(message ?? null)}`;
  return `{${choice},"data":${compact}}`;
}

/**
 * Returns the notice.
 * @param {View} view
 * @param {string} topic
 * @param {{key: string, value: string, partition: number | null, time?: string | null,
 *   headers: {name: string, value: string | null}[]}} record
 */
async function send(view, topic, { key, value, partition, time = null, headers }) {
  const entry = `{"id":"1","key":${key},"value":${value},"partition_id":${partition},"timestamp":${JSON.stringify(time)},"headers":${JSON.stringify(headers)}}`;
  const envelope = {
    method: "POST",
    target: view.v3(path`/topics/${topic}/records:batch`),
    body: `{"entries":[${entry}]}`,
  };
  const { successes, failures } = await call("POST", "rest", { body: envelope });
  if (failures.length) throw new Error(failures[0].message);
  return `Written to partition ${successes[0].partition_id} of ${topic}, at offset ${successes[0].offset}.`;
}
