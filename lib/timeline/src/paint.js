"use strict";
// Draws what is visible. What is denser than the pixels is drawn once for each of them, and never looked at one by one.

const GUTTER = 104;
const MESSAGES_MAX = 150;
const FONT = "11px system-ui, sans-serif";
/// Pixels that one digit needs.
const SHORTEST_NUMBER = 6;

const canvases = Object.fromEntries(["chart", "axis"].map((id) => [id, document.getElementById(id)]));
canvases.overview = document.querySelector("#overview canvas");

let colours = {};
let width = 0;
let isDue = false;

/// Paints before the next frame, however often that is asked for.
function repaint() {
  if (isDue) return;
  isDue = true;
  requestAnimationFrame(() => { isDue = false; paint(); });
}

function readColours() {
  const style = getComputedStyle(document.documentElement);
  const names = ["ground", "line", "ink", "quiet", "focus", "stripe", "running", "mark", "alarm", "alarm-tint", "fault", "fault-ink",
    "down", "down-ink", "controller", "controller-ink", "leads", "leads-ink", "follows", "follows-ink", "behind", "behind-ink", "isr",
    "truncation", "watermark", "sync", "message", "ok", "failed", "unclear", "note", "phase", "phase-ink"];
  colours = Object.fromEntries(names.map((name) => [name, style.getPropertyValue(`--${name}`).trim()]));
}

/// Fits a canvas to its place and the screen's pixels; returns what to draw with.
function prepare(canvas, wide, high) {
  const scale = devicePixelRatio || 1;
  const [w, h] = [Math.round(wide * scale), Math.round(high * scale)];
  if (canvas.width !== w || canvas.height !== h) {
    [canvas.width, canvas.height] = [w, h];
    [canvas.style.width, canvas.style.height] = [`${wide}px`, `${high}px`];
  }
  const context = canvas.getContext("2d");
  context.setTransform(scale, 0, 0, scale, 0, 0);
  context.clearRect(0, 0, wide, high);
  context.font = FONT;
  context.textBaseline = "middle";
  return context;
}

function xOf(time) { return GUTTER + ((time - view.from) / (view.to - view.from)) * (width - GUTTER); }
function timeAt(x) { return view.from + ((x - GUTTER) / (width - GUTTER)) * (view.to - view.from); }

function paint() {
  const scroller = document.getElementById("scroller");
  width = scroller.clientWidth;
  const context = prepare(canvases.chart, width, Math.max(layout.height, scroller.clientHeight));
  paintGround(context);
  context.save();
  context.beginPath();
  context.rect(GUTTER, 0, width - GUTTER, layout.height);
  context.clip();
  layout.rows.forEach((row) => painters[row.style](context, row));
  paintMessages(context);
  paintFound(context);
  paintMoment(context);
  paintSelected(context);
  context.restore();
  paintAxis();
  showWindow();
}

function paintGround(context) {
  const marked = new Set(run.violation?.lanes);
  layout.lanes.forEach((lane, index) => {
    context.fillStyle = marked.has(lane.index) ? colours["alarm-tint"] : index % 2 ? colours.ground : colours.stripe;
    context.fillRect(0, lane.top, width, lane.height);
    context.fillStyle = colours.line;
    context.fillRect(0, lane.top + lane.height - 1, width, 1);
  });
}

/// The visible events of a row, without those that would only be drawn over the same pixel again: of the ones that begin there,
/// the last may be seen beyond it.
function forEachDrawn(row, draw) {
  const perPixel = (view.to - view.from) / (width - GUTTER);
  let [index, end] = touched(row, view.from, view.to);
  while (index < end) {
    const event = row.events[index];
    const next = run.starts[event] + perPixel;
    const after = firstIndex(index + 1, end, (later) => run.starts[row.events[later]] > next);
    draw(event, after < row.events.length ? run.starts[row.events[after]] : Infinity, after - index);
    if (after - index > 1 && run.ends[row.events[after - 1]] > next) draw(row.events[after - 1], Infinity, 1);
    index = after;
  }
}

function styleOf(event) {
  const name = run.kinds[run.kind[event]];
  if (name === "operation") return RESULTS[run.result[event]] || "note";
  return name === "follows" && textOf(event).includes("not in sync") ? "behind" : name;
}

const painters = {
  /// A process that runs, as far as nothing lies on top.
  running(context, row) {
    context.fillStyle = colours.running;
    const [from, to] = [Math.max(GUTTER, xOf(0)), Math.min(width, xOf(run.ends_at))];
    context.fillRect(from, row.y + 1, to - from, row.height - 2);
  },

  /// Something that lasts, with its text inside if there is room.
  bar(context, row) {
    forEachDrawn(row, (event) => {
      const style = styleOf(event);
      const from = Math.max(GUTTER - 2, xOf(run.starts[event]));
      const to = Math.min(width + 2, Math.max(xOf(run.ends[event]), from + 2));
      context.fillStyle = colours[style];
      context.fillRect(from, row.y + 1, to - from - (to - from > 4 ? 1 : 0), row.height - 2);
      context.fillStyle = colours[`${style}-ink`];
      write(context, textOf(event), Math.max(from, GUTTER) + 5, row.y + row.height / 2 + 0.5, to - Math.max(from, GUTTER) - 9);
    });
  },

  /// Many short things: a line as long as they last.
  thin(context, row) {
    forEachDrawn(row, (event) => {
      const from = xOf(run.starts[event]);
      context.fillStyle = colours[styleOf(event)];
      context.fillRect(from, row.y + 1, Math.max(1.5, xOf(run.ends[event]) - from), row.height - 2);
    });
  },

  /// Values that hold until the next one: a tick, and the text, or at least its numbers, if there is room.
  steps(context, row) {
    forEachDrawn(row, (event, next) => {
      const [from, to] = [xOf(run.starts[event]), Math.min(width, xOf(next))];
      context.fillStyle = colours.watermark;
      context.fillRect(from, row.y + 2, 1, row.height - 4);
      const [left, room] = [Math.max(from, GUTTER) + 4, to - Math.max(from, GUTTER) - 8];
      if (room < SHORTEST_NUMBER) return;
      const text = [textOf(event), numbersOf(event)].find((text) => widthOf(context, text) <= room);
      if (text) context.fillText(text, left, row.y + row.height / 2 + 0.5);
    });
  },

  /// Moments: one sign for each kind.
  marks(context, row) {
    const y = row.y + row.height / 2;
    forEachDrawn(row, (event) => {
      const style = styleOf(event);
      context.fillStyle = colours[style];
      context.strokeStyle = colours.ground;
      context.lineWidth = 1;
      context.beginPath();
      signs[style]?.(context, xOf(run.starts[event]), y) ?? context.arc(xOf(run.starts[event]), y, 3, 0, 7);
      context.fill();
      context.stroke();
    });
  },
};

const signs = {
  truncation(context, x, y) { return polygon(context, [[x - 7, y], [x + 3, y - 7], [x + 3, y + 7]]); },
  isr(context, x, y) { return polygon(context, [[x, y - 6], [x + 5, y], [x, y + 6], [x - 5, y]]); },
  leads(context, x, y) { return polygon(context, [[x, y - 6], [x + 6, y + 5], [x - 6, y + 5]]); },
};

function polygon(context, points) {
  points.forEach(([x, y]) => context.lineTo(x, y));
  context.closePath();
  return true;
}

function numbersOf(event) { return (textOf(event).match(/\d+/g) ?? []).join(" / "); }

const widths = new Map();

function widthOf(context, text) {
  let known = widths.get(text);
  if (known === undefined) widths.set(text, known = context.measureText(text).width);
  return known;
}

/// Writes a text, or as much of it as there is room for, if that says anything.
function write(context, text, x, y, room) {
  const SHORTEST = 34;
  if (room < SHORTEST) return;
  const wide = widthOf(context, text);
  if (wide <= room) return context.fillText(text, x, y);
  const letters = Math.floor((text.length * (room - 8)) / wide);
  context.fillText(`${text.slice(0, letters).trimEnd()}…`, x, y);
}

/// How many messages are in view; they are drawn if they can be told apart.
function messagesInView() {
  const [first, end] = touched(layout.messages, view.from, view.to);
  return { first, end, areDrawn: end - first <= MESSAGES_MAX };
}

function paintMessages(context) {
  const { first, end, areDrawn } = messagesInView();
  if (!areDrawn) return;
  context.strokeStyle = context.fillStyle = colours.message;
  context.lineWidth = 1;
  for (let index = first; index < end; index++) paintMessage(context, layout.messages.events[index]);
  context.globalAlpha = 1;
}

/// A message whose way cannot be seen at this width is a faint line without a head.
function paintMessage(context, event) {
  const FLAT = 4;
  const [x0, y0, x1, y1] = lineOf(event);
  const isClear = x1 - x0 >= FLAT;
  context.globalAlpha = isClear ? 0.8 : 0.25;
  context.beginPath();
  context.moveTo(x0, y0);
  context.lineTo(x1, y1);
  context.stroke();
  if (!isClear) return;
  const angle = Math.atan2(y1 - y0, x1 - x0);
  const back = (turn) => [x1 - 7 * Math.cos(angle + turn), y1 - 7 * Math.sin(angle + turn)];
  context.beginPath();
  polygon(context, [[x1, y1], back(0.4), back(-0.4)]);
  context.fill();
}

function lineOf(event) {
  return [xOf(run.starts[event]), portOf(run.lane[event]), xOf(run.ends[event]), portOf(run.other[event])];
}

function paintFound(context) {
  context.fillStyle = colours.mark;
  context.strokeStyle = colours.ink;
  context.lineWidth = 1;
  const first = firstIndex(0, found.length, (index) => run.starts[found[index]] >= view.from);
  const drawn = new Set();
  for (let index = first; index < found.length && run.starts[found[index]] <= view.to; index++) {
    const [x, y] = [Math.round(xOf(run.starts[found[index]])), portOf(run.lane[found[index]])];
    const place = x + y * 1e5;
    if (drawn.has(place)) continue;
    drawn.add(place);
    context.beginPath();
    context.arc(x, y, 4.5, 0, 7);
    context.fill();
    context.stroke();
  }
}

/// The line at which something does not hold.
function paintMoment(context) {
  if (!run.violation) return;
  context.fillStyle = colours.alarm;
  context.fillRect(xOf(run.violation.at) - 1, 0, 2, layout.height);
}

/// The row that an event is drawn in, if it is.
function rowOf(event) {
  return layout.rows.find((row) => row.lane === run.lane[event] && row.events.length > 0 && hasEvent(row, event));
}

function hasEvent(row, event) {
  return row.events[firstIndex(0, row.events.length, (index) => row.events[index] >= event)] === event;
}

function paintSelected(context) {
  const event = view.selected;
  if (event === NONE) return;
  context.strokeStyle = colours.ink;
  context.lineWidth = 2;
  if (run.kind[event] === KIND.message) {
    const [x0, y0, x1, y1] = lineOf(event);
    context.beginPath();
    context.moveTo(x0, y0);
    context.lineTo(x1, y1);
    return context.stroke();
  }
  const row = rowOf(event);
  if (!row) return;
  const from = Math.max(GUTTER + 1, xOf(run.starts[event]));
  const to = Math.min(width - 1, xOf(run.ends[event]));
  const around = to - from < 8 ? 7 : 1;
  context.strokeRect(from - around, row.y - 0.5, Math.max(0, to - from) + 2 * around, row.height + 1);
}

function paintAxis() {
  const HIGH = 24;
  const context = prepare(canvases.axis, width, HIGH);
  const span = view.to - view.from;
  const rough = (span / (width - GUTTER)) * 110;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * ([1, 2, 5].find((times) => times * power >= rough) ?? 10);
  const digits = Math.max(0, Math.min(9, -Math.floor(Math.log10(step / 1e9) + 1e-9)));
  context.textAlign = "left";
  for (let time = Math.ceil(view.from / step) * step; time <= view.to; time += step) {
    const x = xOf(time);
    context.fillStyle = colours.line;
    context.fillRect(x, 4, 1, HIGH);
    context.fillStyle = colours.quiet;
    context.fillText(`${(time / 1e9).toFixed(digits)} s`, x + 5, HIGH / 2 + 1);
  }
  if (run.violation) paintFlag(context, xOf(run.violation.at), HIGH);
}

/// Says what the red line is, on the side where there is room.
function paintFlag(context, x, high) {
  const text = "violation";
  const wide = context.measureText(text).width + 12;
  if (x < GUTTER - 1 || x > width + 1) return;
  const left = x + wide > width ? x - wide + 1 : x - 1;
  context.fillStyle = colours.alarm;
  context.fillRect(left, 3, wide, high - 3);
  context.fillStyle = colours.ground;
  context.fillText(text, left + 6, high / 2 + 2);
}

/// The whole run, small: what was broken, who was down, who came to lead.
function paintOverview() {
  const box = document.getElementById("overview").getBoundingClientRect();
  const context = prepare(canvases.overview, box.width, box.height);
  const tracks = [[KIND.fault, 4], [KIND.down, 11], [KIND.leads, 18]];
  const last = new Float64Array(tracks.length).fill(-1);
  for (let event = 0; event < run.count; event++) {
    const track = tracks.findIndex(([kind]) => kind === run.kind[event]);
    if (track < 0) continue;
    const x = (run.starts[event] / run.ends_at) * box.width;
    const isMoment = tracks[track][0] === KIND.leads;
    const to = isMoment ? x + 1.5 : Math.max(x + 1.5, (run.ends[event] / run.ends_at) * box.width);
    if (to <= last[track]) continue;
    context.fillStyle = colours[run.kinds[run.kind[event]]];
    context.fillRect(x, tracks[track][1], to - x, 5);
    last[track] = to;
  }
  context.fillStyle = colours.alarm;
  if (run.violation) context.fillRect((run.violation.at / run.ends_at) * box.width - 2, 0, 2, box.height);
}

function showWindow() {
  const style = document.getElementById("window").style;
  const share = (time) => Math.min(100, Math.max(0, (time / run.ends_at) * 100));
  style.left = `${share(view.from)}%`;
  style.width = `${share(view.to) - share(view.from)}%`;
}
