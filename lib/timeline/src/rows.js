"use strict";
// Where everything stands: lanes below each other, and in each of them rows of events that are drawn alike.

const FAULT_ROWS_MAX = 4;
const OPERATION_ROWS_MAX = 3;
const LANE_PADDING = 5;

// Made anew when a filter changes.
let shown = shownEvents();
let found = [];
let layout = { lanes: [], rows: [], ports: [], height: 0, messages: makeRow([], {}) };

/// Events in the order of their beginnings. `reach` is how far any of them has lasted up to each, which finds those that began
/// long before a view.
function makeRow(events, more) {
  const reach = new Float64Array(events.length);
  let furthest = -Infinity;
  events.forEach((event, index) => {
    furthest = Math.max(furthest, run.ends[event]);
    reach[index] = furthest;
  });
  return { events: Int32Array.from(events), reach, ...more };
}

/// The part of a row that a time span touches, as indexes.
function touched(row, from, to) {
  const first = firstIndex(0, row.events.length, (index) => row.reach[index] >= from);
  return [first, firstIndex(first, row.events.length, (index) => run.starts[row.events[index]] > to)];
}

/// Shares events out over rows in which none overlaps another, as far as there are enough.
function pack(events, rowsMax) {
  const rows = [];
  const free = [];
  for (const event of events) {
    let row = free.findIndex((until) => until <= run.starts[event]);
    if (row < 0) row = rows.length < rowsMax ? rows.length : free.indexOf(Math.min(...free));
    (rows[row] ??= []).push(event);
    free[row] = Math.max(free[row] ?? 0, run.ends[event]);
  }
  return rows;
}

/// Lays out what the filters leave.
function arrange() {
  shown = shownEvents();
  const byLane = run.lanes.map(() => run.kinds.map(() => []));
  const messages = [];
  for (let event = 0; event < run.count; event++) {
    if (!shown[event]) continue;
    if (run.kind[event] === KIND.message) {
      if (!view.lanesOff.has(run.other[event])) messages.push(event);
    } else {
      byLane[run.lane[event]][run.kind[event]].push(event);
    }
  }
  layout = { lanes: [], rows: [], ports: [], height: 0, messages: makeRow(messages, {}) };
  run.lanes.forEach((lane, index) => {
    if (view.lanesOff.has(index)) return;
    const top = layout.height;
    layout.height += LANE_PADDING;
    ({ world: arrangeWorld, broker: arrangeBroker, client: arrangeClient })[lane.of](index, byLane[index]);
    layout.height += LANE_PADDING;
    layout.ports[index] ??= (top + layout.height) / 2;
    layout.lanes.push({ index, top, height: layout.height - top, ...lane });
  });
}

/// Adds rows of one height at the end of what is laid out.
function addRows(lane, height, ...rows) {
  for (const { events, ...more } of rows) layout.rows.push(makeRow(events, { lane, y: layout.height, height, ...more }));
  layout.height += height;
}

function arrangeWorld(lane, of) {
  addRows(lane, 18, { events: of[KIND.phase], style: "bar" }, { events: of[KIND.fault], style: "bar" }, { events: of[KIND.note], style: "marks" });
}

function arrangeBroker(lane, of) {
  for (const events of pack(of[KIND.fault], FAULT_ROWS_MAX)) addRows(lane, 15, { events, style: "bar" });
  const isOne = view.subject !== ALL;
  const marks = [KIND.note, KIND.isr, ...(isOne ? [] : [KIND.leads]), KIND.truncation];
  const running = { events: [], style: "running" };
  layout.ports[lane] = layout.height + 10;
  addRows(lane, 20, running, { events: of[KIND.controller], style: "bar" }, { events: of[KIND.down], style: "bar" });
  addRows(lane, 14, ...marks.map((kind) => ({ events: of[kind], style: "marks" })));
  if (isOne) {
    const standing = [...of[KIND.leads], ...of[KIND.follows]].sort((one, other) => one - other);
    addRows(lane, 17, { events: standing, style: "bar" });
    if (!view.kindsOff.has(KIND.watermark)) addRows(lane, 14, { events: of[KIND.watermark], style: "steps" });
  }
  if (!view.kindsOff.has(KIND.sync)) addRows(lane, 5, { events: of[KIND.sync], style: "thin" });
}

/// What has failed, or may have, lies on top, so that it is seen however far away it is.
function arrangeClient(lane, of) {
  for (const events of pack(of[KIND.fault], FAULT_ROWS_MAX)) addRows(lane, 15, { events, style: "bar" });
  const top = layout.height;
  const rows = pack(of[KIND.operation], OPERATION_ROWS_MAX);
  for (const events of rows.length > 0 ? rows : [[]]) {
    const withResult = (result) => ({ events: events.filter((event) => run.result[event] === result), style: "thin" });
    addRows(lane, 8, withResult(0), withResult(1), withResult(3), withResult(2));
  }
  layout.height = Math.max(layout.height, top + 16);
  layout.rows.push(makeRow(of[KIND.note], { lane, y: top, height: layout.height - top, style: "marks" }));
}

/// Where messages come and go: at a broker's process, or in the middle of a lane.
function portOf(lane) { return layout.ports[lane]; }
