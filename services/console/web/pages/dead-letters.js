// The headers by which a dead letter of a share group or of a sink names its record and its cause.

import { h } from "../dom.js";
import { UNKNOWN } from "../format.js";
import { address } from "../widgets.js";

/** @import { TopicRecord } from "./record-search.js" */

export const GROUP_PREFIX = "__dlq.errors.";
export const SINK_PREFIX = "__connect.errors.";

/**
 * A record that was resent and has failed again has its context twice, and the last one counts.
 * @param {TopicRecord} record
 * @param {string} key The name of a header, without its prefix.
 */
export function contextOf({ headers }, key) {
  const prefixOf = (/** @type {string} */ name) => [GROUP_PREFIX, SINK_PREFIX].find((it) => name.startsWith(it));
  const prefix = headers.map(({ name }) => prefixOf(name)).findLast(Boolean);
  return prefix && headers.findLast(({ name }) => name === prefix + key)?.value?.text;
}

/** @param {TopicRecord} record */
export function isDeadLetter(record) {
  return Boolean(contextOf(record, "topic"));
}

/**
 * A link to the record that has failed.
 * @param {TopicRecord} letter
 */
export function originOf(letter) {
  const [topic, partition, offset] = ["topic", "partition", "offset"].map((key) => contextOf(letter, key));
  return topic ? recordLink(topic, `${partition}:${offset}`, `${topic}-${partition} at ${offset}`) : UNKNOWN;
}

/** @param {TopicRecord} letter */
export function causeOf(letter) {
  const [group, deliveries] = [contextOf(letter, "group"), contextOf(letter, "delivery.count")];
  const detail = group
    ? `Group ${group}${deliveries ? `, delivery count ${deliveries}` : ""}`
    : contextOf(letter, "stage");
  return [contextOf(letter, "message") ?? contextOf(letter, "exception.message") ?? UNKNOWN, h("small", {}, detail)];
}

/**
 * @param {string} topic
 * @param {string} record Its partition and offset.
 * @param {string} label
 */
export function recordLink(topic, record, label) {
  return h("a", { class: "name", href: address(["topics", topic, "records"], { record }) }, label);
}
