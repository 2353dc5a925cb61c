"use strict";
// What one can do with the page.

const $ = (id) => document.getElementById(id);

/// Kinds as people switch them on and off, each with its colour and what it means.
const SWITCHES = [
  ["Faults", "fault", [KIND.fault], "Injected faults: network, disk, clock"],
  ["Down", "down", [KIND.down], "The broker is down"],
  ["Controller", "controller", [KIND.controller], "The active controller, which elects partition leaders"],
  ["Leaders", "leads", [KIND.leads, KIND.follows], "The leader and the followers of a partition"],
  ["ISR", "isr", [KIND.isr], "Changes of the in-sync replicas, which a record must reach to be committed"],
  ["Truncations", "truncation", [KIND.truncation], "A follower truncates its log where it diverges from the leader's"],
  ["High watermarks", "watermark", [KIND.watermark], "The high watermark, below which records are committed, and the log end offset"],
  ["Syncs", "sync", [KIND.sync], "fsync: written data becomes durable"],
  ["Messages", "message", [KIND.message], "Requests and responses, drawn when zoomed in far enough"],
  ["Operations", "ok", [KIND.operation], "Client operations: green succeeded, red failed, yellow has an unknown outcome"],
  ["Notes", "note", [KIND.note], "Other reported events"],
];
const NARROWEST = 1000;

// Looking around.

/// Shows a span of time, as far as there is something to show.
function look(from, to) {
  const most = run.ends_at * 1.04 + NARROWEST;
  const wide = Math.min(most, Math.max(NARROWEST, to - from));
  const middle = (from + to) / 2;
  view.from = Math.min(Math.max(middle - wide / 2, -run.ends_at * 0.01), most - wide);
  view.to = view.from + wide;
  if (view.selected === NONE) showEvent();
  repaint();
  keepInAddress();
}

/// The time of the selected event if that is in sight, else the middle of the view.
function centre() {
  const at = run.starts[view.selected];
  return at >= view.from && at <= view.to ? at : (view.from + view.to) / 2;
}

function zoom(times, around = centre()) {
  look(around - (around - view.from) * times, around + (view.to - around) * times);
}

function pan(share) {
  const by = (view.to - view.from) * share;
  look(view.from + by, view.to + by);
}

function lookAtAll() { look(0, run.ends_at); }

/// The violation at the right, and what led to it.
function lookAtViolation() {
  if (!run.violation) return lookAtAll();
  const SHORTEST = 5e6;
  const { at } = run.violation;
  const story = storyBefore(at).slice(-8);
  const since = story.length > 0 ? at - run.starts[story[0]] : run.ends_at;
  const wide = Math.max(since * 1.1, SHORTEST);
  look(at - wide, at + wide * 0.06);
}

// Selecting.

function select(event) {
  view.selected = event;
  showEvent();
  showStanding();
  if (event !== NONE) {
    const [start, wide] = [run.starts[event], view.to - view.from];
    if (start < view.from || start > view.to) look(start - wide / 2, start + wide / 2);
    scrollTo(run.lane[event]);
  }
  repaint();
  keepInAddress();
}

function scrollTo(lane) {
  const [scroller, place] = [$("scroller"), layout.lanes.find((known) => known.index === lane)];
  if (!place) return;
  if (place.top < scroller.scrollTop) scroller.scrollTop = place.top;
  const lowest = place.top + place.height - scroller.clientHeight;
  if (lowest > scroller.scrollTop) scroller.scrollTop = lowest;
}

/// Selects the next event that is drawn, in one direction: from the selected one, or from the middle of the view.
function step(direction, isOnLane) {
  const { areDrawn } = messagesInView();
  const isFrequent = (kind) => [KIND.message, KIND.sync, KIND.watermark].includes(kind);
  const middle = (view.from + view.to) / 2;
  let event = view.selected;
  if (event === NONE) event = firstIndex(0, run.count, (index) => run.starts[index] >= middle) - (direction > 0 ? 1 : 0);
  const lane = view.selected === NONE ? NONE : run.lane[view.selected];
  for (event += direction; event >= 0 && event < run.count; event += direction) {
    const isThere = shown[event] && (areDrawn || !isFrequent(run.kind[event]));
    if (isThere && (!isOnLane || lane === NONE || run.lane[event] === lane)) return select(event);
  }
}

/// What is drawn at a place of the chart, or nothing.
function eventAt(x, y) {
  const NEAR = 5;
  const [from, to] = [timeAt(x - NEAR), timeAt(x + NEAR)];
  const lane = layout.lanes.find((known) => y >= known.top && y < known.top + known.height);
  const distance = (event) => Math.max(run.starts[event] - timeAt(x), timeAt(x) - run.ends[event], 0);
  const rows = layout.rows.filter((row) => row.lane === lane?.index && y >= row.y - 1 && y < row.y + row.height + 1).reverse();
  for (const row of rows) {
    const [first, end] = touched(row, from, to);
    let nearest = NONE;
    for (let index = first; index < Math.min(end, first + 1000); index++) {
      const event = row.events[index];
      if (run.ends[event] >= from && (nearest === NONE || distance(event) <= distance(nearest))) nearest = event;
    }
    if (nearest !== NONE) return nearest;
  }
  return messageAt(x, y);
}

function messageAt(x, y) {
  const NEAR = 5;
  const { first, end, areDrawn } = messagesInView();
  let [nearest, least] = [NONE, NEAR];
  for (let index = first; areDrawn && index < end; index++) {
    const event = layout.messages.events[index];
    const [x0, y0, x1, y1] = lineOf(event);
    const length = (x1 - x0) ** 2 + (y1 - y0) ** 2 || 1;
    const share = Math.min(1, Math.max(0, ((x - x0) * (x1 - x0) + (y - y0) * (y1 - y0)) / length));
    const away = Math.hypot(x - x0 - share * (x1 - x0), y - y0 - share * (y1 - y0));
    if (away < least) [nearest, least] = [event, away];
  }
  return nearest;
}

// Searching and filtering.

function filter() {
  arrange();
  $("names").replaceChildren(...layout.lanes.map((lane) => {
    const name = make("li", `${lane.of}${run.violation?.lanes.includes(lane.index) ? " marked" : ""}`, lane.name);
    name.title = lane.name;
    Object.assign(name.style, { top: `${lane.top}px`, height: `${lane.height}px`, lineHeight: `${Math.min(lane.height, 30)}px` });
    return name;
  }));
  showBefore();
  showStanding();
  showEvent();
  search();
}

function search() {
  found = findEvents(view.query, shown);
  $("found").textContent = view.query ? `${found.length.toLocaleString("en")} found` : "";
  repaint();
  keepInAddress();
}

function goToFound(direction) {
  if (found.length === 0) return;
  const from = view.selected === NONE ? firstIndex(0, run.count, (event) => run.starts[event] >= view.from) - 1 : view.selected;
  const after = firstIndex(0, found.length, (index) => found[index] > from);
  const index = direction > 0 ? after : firstIndex(0, found.length, (at) => found[at] >= from) - 1;
  select(found[(index + found.length) % found.length]);
}

function makeSwitch(label, isOn, change) {
  const box = make("input");
  box.type = "checkbox";
  box.checked = isOn;
  box.addEventListener("change", () => { change(box.checked); filter(); });
  return make("label", "", box, label);
}

function showSwitches() {
  $("kinds").replaceChildren(...SWITCHES.map(([label, colour, kinds, meaning]) => {
    const made = makeSwitch(label, !view.kindsOff.has(kinds[0]), (isOn) =>
      kinds.forEach((kind) => (isOn ? view.kindsOff.delete(kind) : view.kindsOff.add(kind))));
    made.style.setProperty("--swatch", `var(--${colour})`);
    made.title = meaning;
    return made;
  }));
  $("lanes").replaceChildren($("lanes").firstElementChild, ...run.lanes.map((lane, index) =>
    makeSwitch(` ${lane.name}`, !view.lanesOff.has(index), (isOn) => (isOn ? view.lanesOff.delete(index) : view.lanesOff.add(index)))));
  const names = run.subjects.map((name, subject) => [name, subject]).sort(([one], [other]) => one.localeCompare(other, "en", { numeric: true }));
  $("subject").replaceChildren(...[["all", ALL], ...names].map(([name, subject]) => new Option(name, subject, false, subject === view.subject)));
  $("query").value = view.query;
}

// The address: what is seen, so that it can be shared.

let addressTimer = 0;

function keepInAddress() {
  clearTimeout(addressTimer);
  addressTimer = setTimeout(() => history.replaceState(null, "", `#${addressOfView()}`), 150);
}

function addressOfView() {
  const wide = view.to - view.from;
  const fields = new URLSearchParams({ t: seconds(view.from + wide / 2, wide / 10), w: (wide / 1e9).toPrecision(4) });
  if (view.selected !== NONE) fields.set("e", view.selected);
  fields.set("p", view.subject === ALL ? "" : run.subjects[view.subject]);
  if (view.kindsOff.size > 0) fields.set("off", [...view.kindsOff].map((kind) => run.kinds[kind]).join(" "));
  if (view.lanesOff.size > 0) fields.set("without", [...view.lanesOff].join(" "));
  if (view.query) fields.set("q", view.query);
  return fields.toString();
}

/// Takes over what an address says; what it does not know is left alone.
function followAddress() {
  const fields = new URLSearchParams(location.hash.slice(1));
  const numbers = (name, end) => (fields.get(name) ?? "").split(" ").filter(Boolean).map(Number).filter((number) => number >= 0 && number < end);
  view.subject = fields.has("p") ? run.subjects.indexOf(fields.get("p")) : subjectAtFirst();
  view.kindsOff = new Set((fields.get("off") ?? "").split(" ").filter((name) => name in KIND).map((name) => KIND[name]));
  view.lanesOff = new Set(numbers("without", run.lanes.length));
  view.selected = numbers("e", run.count)[0] ?? NONE;
  view.query = fields.get("q") ?? "";
  showSwitches();
  filter();
  const [middle, wide] = [fields.get("t"), fields.get("w") ?? 1].map((text) => (text === null ? NaN : Number(text) * 1e9));
  if (Number.isFinite(middle) && wide > 0) look(middle - wide / 2, middle + wide / 2);
  else lookAtViolation();
}

/// The partition that the violation is about, if it is about one.
function subjectAtFirst() {
  return run.violation ? run.about_subjects[run.violation.subjects][0] ?? ALL : ALL;
}

// Hands.

const KEYS = {
  ArrowLeft: () => pan(-0.2), ArrowRight: () => pan(0.2),
  "+": () => zoom(0.6), "=": () => zoom(0.6), "-": () => zoom(1 / 0.6),
  n: () => step(1, false), p: () => step(-1, false), N: () => step(1, true), P: () => step(-1, true),
  v: lookAtViolation, 0: lookAtAll, "/": () => $("query").select(),
  Escape: () => { document.querySelectorAll(".menu[open]").forEach((menu) => { menu.open = false; }); select(NONE); },
};

function onKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || !(event.key in KEYS)) return;
  const isWriting = event.target.matches("input[type=search], select");
  if (isWriting && event.key !== "Escape") return;
  event.preventDefault();
  if (isWriting) canvases.chart.focus();
  else KEYS[event.key]();
}

function onWheel(event) {
  event.preventDefault();
  const STEP = 0.0022;
  const isAcross = event.shiftKey || Math.abs(event.deltaX) > Math.abs(event.deltaY);
  const by = event.deltaMode === 1 ? 30 : 1;
  if (isAcross) pan(((event.deltaX || event.deltaY) * by) / width);
  else zoom(Math.exp(Math.max(-250, Math.min(250, event.deltaY * by)) * STEP), timeAt(Math.max(GUTTER, event.offsetX)));
}

/// Dragging moves the view; what is not moved is clicked.
function listenToPointer(chart) {
  let drag = null;
  chart.addEventListener("pointerdown", (event) => {
    chart.setPointerCapture(event.pointerId);
    drag = { x: event.clientX, y: event.clientY, from: view.from, to: view.to, top: $("scroller").scrollTop, isMoved: false };
  });
  chart.addEventListener("pointermove", (event) => {
    if (!drag) return showTip(event);
    const [dx, dy] = [event.clientX - drag.x, event.clientY - drag.y];
    drag.isMoved ||= Math.hypot(dx, dy) > 3;
    if (!drag.isMoved) return;
    const by = (dx / (width - GUTTER)) * (drag.to - drag.from);
    look(drag.from - by, drag.to - by);
    $("scroller").scrollTop = drag.top - dy;
  });
  chart.addEventListener("pointerup", (event) => {
    if (drag && !drag.isMoved) select(eventAt(event.offsetX, event.offsetY));
    drag = null;
  });
  chart.addEventListener("pointercancel", () => { drag = null; });
  chart.addEventListener("pointerleave", () => { $("tip").hidden = true; });
}

function showTip(pointer) {
  const event = pointer.offsetX < GUTTER ? NONE : eventAt(pointer.offsetX, pointer.offsetY);
  const tip = $("tip");
  tip.hidden = event === NONE;
  if (event === NONE) return;
  tip.textContent = `${laneOf(event)} ${textOf(event)}`;
  const left = Math.min(pointer.clientX + 14, innerWidth - tip.offsetWidth - 8);
  Object.assign(tip.style, { left: `${left}px`, top: `${pointer.clientY + 18}px` });
}

function listenToOverview() {
  const move = (event) => {
    if (event.buttons !== 1) return;
    const box = $("overview").getBoundingClientRect();
    const middle = ((event.clientX - box.left) / box.width) * run.ends_at;
    const wide = view.to - view.from;
    look(middle - wide / 2, middle + wide / 2);
  };
  $("overview").addEventListener("pointerdown", (event) => { $("overview").setPointerCapture(event.pointerId); move(event); });
  $("overview").addEventListener("pointermove", move);
}

function listen() {
  const clicks = {
    "zoom-in": () => zoom(0.5), "zoom-out": () => zoom(2), whole: lookAtAll, "to-violation": lookAtViolation,
    previous: () => step(-1, false), next: () => step(1, false),
  };
  Object.entries(clicks).forEach(([id, click]) => $(id).addEventListener("click", click));
  document.addEventListener("keydown", onKey);
  canvases.chart.addEventListener("wheel", onWheel, { passive: false });
  listenToPointer(canvases.chart);
  listenToOverview();
  $("search").addEventListener("submit", (event) => { event.preventDefault(); goToFound(1); });
  $("query").addEventListener("input", () => { view.query = $("query").value; search(); });
  $("subject").addEventListener("change", () => { view.subject = Number($("subject").value); filter(); });
  addEventListener("hashchange", followAddress);
  new ResizeObserver(() => { paintOverview(); repaint(); }).observe($("scroller"));
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => { readColours(); paintOverview(); filter(); });
}

document.title = run.violation ? `${run.title}: ${run.violation.property}` : run.title;
$("title").textContent = run.title;
$("about").textContent = run.about;
$("about").title = run.command;
$("to-violation").hidden = !run.violation;
readColours();
showVerdict();
listen();
followAddress();
