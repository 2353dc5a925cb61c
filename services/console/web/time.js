// Times in the zone that the user has chosen. Each is shown with its offset from UTC.

import { UNKNOWN } from "./format.js";

const ZONE = "highwater.zone";
const DAY_MS = 86_400_000;
/** The last day of the year 9999. A record may have any timestamp. */
const TIME_MS_MAX = 253_402_214_400_000;

let zone = localStorage.getItem(ZONE) ?? "";
if (zone && !zones().includes(zone)) zone = "";
let offsetFormat = formatOf(zone);

export function zones() {
  return [...new Set(["UTC", ...Intl.supportedValuesOf("timeZone")])];
}

/** The chosen zone. It is empty for that of the browser. */
export function chosenZone() {
  return zone;
}

/** @param {string} [choice] */
export function zoneName(choice = zone) {
  return choice || new Intl.DateTimeFormat().resolvedOptions().timeZone;
}

/** @param {string} choice */
export function setZone(choice) {
  offsetFormat = formatOf(choice);
  zone = choice;
  localStorage.setItem(ZONE, choice);
}

/**
 * As `2026-01-31 12:00:00.000 +01:00`.
 * @param {number} ms
 */
export function timestamp(ms) {
  return labelled(ms, 0, 23);
}

/**
 * As `2026-01-31 12:00:00 +01:00`.
 * @param {number | undefined} ms
 */
export function dateAndTime(ms) {
  return ms ? labelled(ms, 0, 19) : UNKNOWN;
}

/**
 * As `12:00:00 +01:00`.
 * @param {number} ms
 */
export function clock(ms) {
  return labelled(ms, 11, 19);
}

/**
 * The value of a `datetime-local` input.
 * @param {number} ms
 */
export function toInput(ms) {
  return wallTime(ms).slice(0, 19);
}

/**
 * Reads ISO 8601, which is in the chosen zone unless it has an offset. A time that daylight saving repeats is its first
 * occurrence, and one that it skips lies after the gap. An invalid time is 0.
 * @param {string} text
 */
export function parseTime(text) {
  const bounded = (/** @type {number} */ ms) => Math.min(Math.max(0, ms || 0), TIME_MS_MAX);
  if (/(Z|[+-]\d\d:\d\d)$/.test(text)) return bounded(Date.parse(text));

  const wall = bounded(Date.parse(`${text}Z`));
  const candidates = [wall - DAY_MS, wall + DAY_MS].map((near) => wall - offsetAt(near).ms);
  return wall && bounded(candidates.find((ms) => ms + offsetAt(ms).ms === wall) ?? candidates[0]);
}

/**
 * A slice of the ISO 8601 form, with the offset.
 * @param {number} ms
 * @param {number} start
 * @param {number} end
 */
function labelled(ms, start, end) {
  if (!(ms >= 0 && ms <= TIME_MS_MAX)) return UNKNOWN;
  return `${wallTime(ms).slice(start, end).replace("T", " ")} ${offsetAt(ms).label}`;
}

/** @param {number} ms */
function wallTime(ms) {
  return new Date(ms + offsetAt(ms).ms).toISOString();
}

/** @param {number} time */
function offsetAt(time) {
  const label = offsetFormat.format(time).match(/[+-][\d:]+$/)?.[0] ?? "+00:00";
  const [hours, minutes, seconds = 0] = label.slice(1).split(":").map(Number);
  const ms = (label.startsWith("-") ? -1000 : 1000) * (3600 * hours + 60 * minutes + seconds);
  return { ms, label: ms ? label : "UTC" };
}

/** @param {string} choice */
function formatOf(choice) {
  return new Intl.DateTimeFormat("en", { timeZone: choice || undefined, timeZoneName: "longOffset" });
}
