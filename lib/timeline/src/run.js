"use strict";
// The run as data: columns of events, by time. The head of lib/timeline/src/lib.rs says what the page's JSON holds.

const run = (() => {
  const raw = JSON.parse(document.getElementById("run").textContent);
  const { at, lasting, ...columns } = raw.events;
  const count = at.length;
  const starts = new Float64Array(count);
  const ends = new Float64Array(count);
  let time = 0;
  for (let event = 0; event < count; event++) {
    time += at[event];
    starts[event] = time;
    ends[event] = time + lasting[event];
  }
  const lanes = raw.lanes.map(([name, of]) => ({ name, of }));
  return {
    ...raw, lanes, count, starts, ends,
    lane: Uint16Array.from(columns.lane),
    kind: Uint8Array.from(columns.kind),
    text: Uint32Array.from(columns.text),
    sets: Uint32Array.from(columns.subjects),
    other: Int32Array.from(columns.other),
    result: Uint8Array.from(columns.result),
  };
})();

const KIND = Object.fromEntries(run.kinds.map((name, index) => [name, index]));
const RESULTS = ["", "ok", "failed", "unclear"];
const ALL = -1;
const NONE = -1;

// What the page shows. Times are nanoseconds.
const view = {
  from: 0, to: Math.max(run.ends_at, 1),
  subject: ALL, kindsOff: new Set(), lanesOff: new Set(), query: "",
  selected: NONE,
};

/// The first index in [low, high) at which `isRight` holds, if it goes on to hold.
function firstIndex(low, high, isRight) {
  while (low < high) {
    const middle = (low + high) >> 1;
    if (isRight(middle)) high = middle; else low = middle + 1;
  }
  return low;
}

function textOf(event) { return run.texts[run.text[event]]; }
function subjectsOf(event) { return run.about_subjects[run.sets[event]].map((subject) => run.subjects[subject]); }
function laneOf(event) { return run.lanes[run.lane[event]].name; }

/// Which sets of partitions concern the one that is chosen. What is about no partition concerns all.
function chosenSets() {
  const concerns = (set) => view.subject === ALL || set.length === 0 || set.includes(view.subject);
  return Uint8Array.from(run.about_subjects, (set) => (concerns(set) ? 1 : 0));
}

/// Which events the filters leave, as flags.
function shownEvents() {
  const sets = chosenSets();
  const kinds = run.kinds.map((_, kind) => !view.kindsOff.has(kind));
  const lanes = run.lanes.map((_, lane) => !view.lanesOff.has(lane));
  const shown = new Uint8Array(run.count);
  for (let event = 0; event < run.count; event++) {
    shown[event] = kinds[run.kind[event]] && lanes[run.lane[event]] && sets[run.sets[event]] ? 1 : 0;
  }
  return shown;
}

/// What is searched, in small letters; made when somebody first searches.
let small = null;

function smallLetters() {
  const lower = (texts) => texts.map((text) => text.toLowerCase());
  return small ??= {
    texts: lower(run.texts),
    lanes: lower(run.lanes.map((lane) => lane.name)),
    sets: lower(run.about_subjects.map((set) => set.map((subject) => run.subjects[subject]).join(" "))),
  };
}

/// The shown events that have every word of the query in their text, lane or partitions.
function findEvents(query, shown) {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) return [];
  const has = (texts) => words.map((word) => texts.map((text) => text.includes(word)));
  const { texts, lanes, sets } = smallLetters();
  const [inTexts, inLanes, inSets] = [has(texts), has(lanes), has(sets)];
  const isFound = (event) => words.every((_, word) =>
    inTexts[word][run.text[event]] || inLanes[word][run.lane[event]] || inSets[word][run.sets[event]]);
  const found = [];
  for (let event = 0; event < run.count; event++) if (shown[event] && isFound(event)) found.push(event);
  return found;
}

/// A time in seconds, as exactly as a view of this width needs it.
function seconds(time, width = view.to - view.from) {
  const digits = Math.min(9, Math.max(0, Math.ceil(1 - Math.log10(width / 1e9 / 8))));
  return (time / 1e9).toFixed(digits);
}

function duration(time) {
  if (time < 1e3) return `${time} ns`;
  if (time < 1e6) return `${+(time / 1e3).toPrecision(3)} µs`;
  if (time < 1e9) return `${+(time / 1e6).toPrecision(3)} ms`;
  return `${+(time / 1e9).toPrecision(3)} s`;
}
