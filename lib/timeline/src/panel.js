"use strict";
// What the page says in words: what does not hold, how things stood, what happened before, and what is selected.

const BEFORE_MAX = 14;
// Of these, so many are operations of clients.
const OPERATIONS_MAX = 4;

/// An element with a class, texts and other elements in it. Nothing of the run ever becomes markup.
function make(tag, className, ...inside) {
  const element = document.createElement(tag);
  if (className) element.className = className;
  element.append(...inside);
  return element;
}

function showVerdict() {
  const verdict = document.getElementById("verdict");
  const { violation } = run;
  if (!violation) {
    verdict.replaceChildren(make("h2", "", "No violation was found."), make("p", "", "The last faults and leader changes are listed below."));
    return;
  }
  verdict.className = "violated";
  const marked = [...violation.lanes.map((lane) => run.lanes[lane].name), ...violationSubjects()];
  const lines = [
    make("p", "property", `${violation.property}, noticed at ${seconds(violation.at, 1e9)} s`),
    make("h2", "", violation.meaning),
    make("p", "witness", violation.witness),
  ];
  if (marked.length > 0) lines.push(make("p", "", `Marked red: ${marked.join(", ")}.`));
  if (violation.details) lines.push(make("details", "", make("summary", "", "Checker output"), make("pre", "", violation.details)));
  verdict.replaceChildren(...lines);
}

function violationSubjects() {
  return run.violation ? run.about_subjects[run.violation.subjects].map((subject) => run.subjects[subject]) : [];
}

/// What a story of the run needs: what broke, who came to lead, which logs were cut, and what the clients did last whom it is about.
/// Newest last.
function storyBefore(time) {
  const kinds = new Set([KIND.fault, KIND.down, KIND.controller, KIND.leads, KIND.truncation, KIND.isr]);
  const sets = chosenSets();
  const marked = new Set(run.violation?.lanes);
  const isTold = (event) => kinds.has(run.kind[event]) || run.kind[event] === KIND.operation && marked.has(run.lane[event]) && operations++ < OPERATIONS_MAX;
  const story = [];
  const told = new Set();
  let operations = 0;
  for (let event = firstIndex(0, run.count, (index) => run.starts[index] > time) - 1; event >= 0 && story.length < BEFORE_MAX; event--) {
    if (!sets[run.sets[event]] || !isTold(event)) continue;
    // One fault of several lanes is told once.
    const fault = run.kind[event] === KIND.fault && `${run.starts[event]} ${run.ends[event]}`;
    if (fault && told.has(fault)) continue;
    told.add(fault);
    story.push(event);
  }
  return story.reverse();
}

/// What an event is about, where several partitions are shown.
function partitionsOf(event) {
  const subjects = view.subject === ALL ? subjectsOf(event) : [];
  return subjects.length > 0 ? [make("small", "", ` ${subjects.join(", ")}`)] : [];
}

function showBefore() {
  const { violation } = run;
  const at = violation?.at ?? run.ends_at;
  const list = make("ol", "", ...storyBefore(at).reverse().map((event) => {
    const colour = make("i");
    colour.style.background = colours[styleOf(event)];
    const time = make("time", "", violation ? `−${duration(at - run.starts[event])}` : `${seconds(run.starts[event], 1e9)} s`);
    const button = make("button", "", time, make("span", "", colour, `${laneOf(event)} ${textOf(event)}`, ...partitionsOf(event)));
    button.dataset.event = event;
    button.addEventListener("click", () => select(event));
    return make("li", "", button);
  }));
  const heading = violation ? "What happened before, newest first" : "What happened last, newest first";
  document.getElementById("before").replaceChildren(...(list.children.length > 0 ? [make("h2", "", heading), list] : []));
}

/// The last event of a kind on a lane that had begun by a time, about the chosen partition.
function lastOf(lane, kinds, time, sets) {
  for (let event = firstIndex(0, run.count, (index) => run.starts[index] > time) - 1; event >= 0; event--) {
    if (run.lane[event] === lane && kinds.includes(run.kind[event]) && sets[run.sets[event]]) return event;
  }
  return NONE;
}

/// How a broker stood at a time, as far as one partition is concerned.
function standingOf(lane, time, sets) {
  const holds = (event) => event !== NONE && run.ends[event] >= time;
  const down = lastOf(lane, [KIND.down], time, sets);
  if (holds(down)) return textOf(down);
  const role = lastOf(lane, [KIND.leads, KIND.follows], time, sets);
  if (!holds(role)) return "has no log open";
  const watermark = lastOf(lane, [KIND.watermark], time, sets);
  return watermark === NONE ? textOf(role) : `${textOf(role)}; ${textOf(watermark)}`;
}

function showStanding() {
  const section = document.getElementById("standing");
  if (view.subject === ALL) return section.replaceChildren();
  const time = view.selected === NONE ? run.violation?.at ?? run.ends_at : run.starts[view.selected];
  const sets = run.about_subjects.map((set) => set.length === 0 || set.includes(view.subject));
  const marked = new Set(run.violation?.lanes);
  const brokers = run.lanes.map((lane, index) => ({ ...lane, index })).filter((lane) => lane.of === "broker");
  const rows = brokers.map(({ index, name }) =>
    make("tr", "", make("th", marked.has(index) ? "marked" : "", name), make("td", "", standingOf(index, time, sets))));
  const when = run.violation?.at === time ? "at the violation" : `at ${seconds(time, 1e8)} s`;
  section.replaceChildren(make("h2", "", `Replicas of ${run.subjects[view.subject]} `, make("span", "", when)), make("table", "", make("tbody", "", ...rows)));
}

function showEvent() {
  const text = document.getElementById("event-text");
  const event = view.selected;
  document.querySelectorAll("#before button").forEach((button) => button.setAttribute("aria-current", String(+button.dataset.event === event)));
  if (event === NONE) {
    const { first, end, areDrawn } = messagesInView();
    const hint = areDrawn || view.kindsOff.has(KIND.message) ? "" : ` Zoom in to see the messages: ${(end - first).toLocaleString("en")} are in view.`;
    text.replaceChildren(make("span", "", `Click an event, or press N, for its details.${hint}${leftOut()}`));
    return;
  }
  const lasting = run.ends[event] - run.starts[event];
  const more = [
    `${seconds(run.starts[event], 1e4)} s`,
    lasting > 0 && `lasts ${duration(lasting)}`,
    run.result[event] > 0 && `result: ${RESULTS[run.result[event]]}`,
    subjectsOf(event).filter((subject) => !textOf(event).includes(subject)).join(", "),
  ];
  const to = run.other[event] >= 0 ? ` to ${run.lanes[run.other[event]].name}` : "";
  text.replaceChildren(make("b", "", `${laneOf(event)}${to}`), ` ${textOf(event)} `, make("span", "", more.filter(Boolean).join(" · ")));
}

function leftOut() {
  const { count, before } = run.left_out;
  return count > 0 ? ` ${count.toLocaleString("en")} events before ${seconds(before, 1e9)} s were dropped to limit the page's size.` : "";
}
