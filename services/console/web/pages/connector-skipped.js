// The records that a connector has not delivered: their counts, and its dead letters.

import { allowed, stream } from "../api.js";
import { h } from "../dom.js";
import { count } from "../format.js";
import { grid } from "../table.js";
import { timestamp } from "../time.js";
import { address, card, empty, stats } from "../widgets.js";
import { causeOf, contextOf, originOf, recordLink, SINK_PREFIX } from "./dead-letters.js";
import { whole } from "./record-search.js";
import { preview } from "./records.js";

/** @import { View } from "../view.js" */
/** @import { Status } from "./connector.js" */
/** @import { TopicRecord } from "./record-search.js" */

const TOPIC_KEY = "errors.deadletterqueue.topic.name";
const CONTEXT_KEY = "errors.deadletterqueue.context.headers.enable";
const LETTERS_MAX = 50;

/**
 * @param {View} view
 * @param {string} name
 * @param {Record<string, string>} config
 */
export async function skippedTab(view, name, config) {
  const deadLetters = await deadLetterCard(view, name, config);

  return (/** @type {Status} */ { type, tasks }) => {
    const total = (/** @type {string} */ outcome) =>
      count(tasks.reduce((sum, task) => sum + (task.records?.[outcome] ?? 0), 0));
    return [
      stats([
        ["Skipped", total("skipped"), "after an error, by errors.tolerance"],
        ["Filtered", total("filtered"), "by a transform"],
        ["Ignored", total("ignored"), "as a key of the connector asks"],
      ]),
      type === "sink"
        ? deadLetters()
        : card(
            "Dead letters",
            empty("Only sinks have dead letters", "With errors.log.enable=true, the worker logs each skipped record."),
          ),
    ];
  };
}

/**
 * @param {View} view
 * @param {string} name
 * @param {Record<string, string>} config
 */
async function deadLetterCard(view, name, config) {
  const topic = config[TOPIC_KEY]?.trim();
  if (!topic)
    return () => card("Dead letters", empty("No dead-letter topic", `Set ${TOPIC_KEY} to keep skipped records.`));

  const [mayRead] = await allowed([["Read", topic]]);
  if (mayRead === false)
    return () =>
      card("Dead letters", empty("You do not have access to this", `It needs the permission Read on ${topic}.`));

  // Several connectors may share the topic.
  const hasContext = config[CONTEXT_KEY]?.trim().toLowerCase() === "true";
  const header = hasContext ? `${SINK_PREFIX}connector.name=${name}` : "";
  const letters = view.watch(() => newestLetters(view, topic, header), { isOnce: true });

  return () =>
    card(
      "Newest dead letters",
      [
        !hasContext &&
          h("p", { class: "note" }, `With ${CONTEXT_KEY}=true, each names its connector, origin and error.`),
        letters.data?.length
          ? letterTable(topic, letters.data)
          : empty(letters.data ? "No dead letters" : (letters.problem ?? "Loading…")),
      ],
      h(
        "a",
        { class: "button", href: address(["topics", topic, "records"], { exactHeader: header }) },
        "Search or resend",
      ),
    );
}

/**
 * @param {View} view
 * @param {string} topic
 * @param {string} header
 */
async function newestLetters(view, topic, header) {
  const query = { topic, exact_header: header, from: "newest", limit: LETTERS_MAX };
  /** @type {TopicRecord[]} */
  const letters = [];
  for await (const line of stream("search", query, view.signal)) {
    if (line.record) letters.push(line.record);
  }

  // The context comes last, so a shortened list of headers may lack it.
  for (const letter of letters) {
    if (header && letter.is_shortened && !contextOf(letter, "exception.message")) {
      letter.headers = (await whole(query, letter.partition, letter.offset, view.signal)).headers;
    }
  }
  return letters.sort((a, b) => b.time - a.time || b.offset - a.offset);
}

/**
 * @param {string} topic
 * @param {TopicRecord[]} letters
 */
function letterTable(topic, letters) {
  return grid(
    "Dead letters",
    [
      {
        name: "Time",
        cell: ({ partition, offset, time }) => recordLink(topic, `${partition}:${offset}`, timestamp(time)),
      },
      { name: "Origin", cell: originOf },
      { name: "Error", kind: "prose", cell: causeOf },
      { name: "Value", kind: "text", cell: ({ value }) => preview(value) },
    ],
    letters,
  );
}
