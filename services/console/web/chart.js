// A line chart over time. Its legend has the newest values, or those under the pointer.

import { h, s } from "./dom.js";
import { UNKNOWN } from "./format.js";
import { clock } from "./time.js";
import { card, empty } from "./widgets.js";

/** @import { View } from "./view.js" */

const WIDTH = 600;
const HEIGHT = 150;
const SPAN_MS_MIN = 60_000;
/** The legend has no values once the next sample is this late. */
const SAMPLE_AGE_MS_MAX = 9000;
/** A line has a gap where more than two samples in a row are missing. */
const GAP_MS = 16_000;

/**
 * By chart: the time under the pointer.
 * @type {Map<string, number>}
 */
const pointed = new Map();

/**
 * By chart: the time of its newest point, and when that was first drawn. The browser's clock may differ from the brokers'.
 * @type {Map<string, {time: number, seenAt: number}>}
 */
const newest = new Map();

/**
 * @template {{time: number}} P
 * @param {View} view
 * @param {string} title
 * @param {P[]} points In the order of time.
 * @param {Record<string, (point: P) => number | null>} lines By their labels.
 * @param {(value: number) => string} format
 */
export function chart(view, title, points, lines, format) {
  const last = points.at(-1);
  if (!last || points.length < 2) return card(title, empty("No samples yet", "Brokers take one every 5 seconds."));
  const values = Object.values(lines);
  const start = Math.min(points[0].time, last.time - SPAN_MS_MIN);
  const top = roundUp(Math.max(...points.flatMap((point) => values.map((value) => value(point) ?? 0))));
  const x = (/** @type {number} */ time) => ((time - start) / (last.time - start)) * WIDTH;
  const y = (/** @type {number} */ value) => HEIGHT - (value / top) * HEIGHT;
  const time = pointed.get(title);
  const chosen = time ? points.reduce((a, b) => (Math.abs(b.time - time) < Math.abs(a.time - time) ? b : a)) : last;
  const onpointermove = (/** @type {PointerEvent & {currentTarget: Element}} */ event) => {
    const box = event.currentTarget.getBoundingClientRect();
    pointed.set(title, start + ((event.clientX - box.left) / box.width) * (last.time - start));
    view.updateSoon();
  };
  const onpointerleave = () => (pointed.delete(title), view.updateSoon());
  const isUnknown = isOutdated(title, last.time) && time === undefined;
  const legend = Object.entries(lines).map(([label, value], at) => {
    const shown = isUnknown ? null : value(chosen);
    return h(
      "span",
      { class: `key line-${at}` },
      label,
      " ",
      h("strong", {}, shown === null ? UNKNOWN : format(shown)),
    );
  });
  const plot = s(
    "svg",
    {
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": `${title} over time`,
      onpointermove,
      onpointerleave,
    },
    [0, 0.5, 1].map((share) => s("path", { class: "rule", d: `M0 ${share * HEIGHT}H${WIDTH}` })),
    values.flatMap((value, at) => {
      const runs = runsOf(points, value).map((run) => run.map(([time, it]) => [x(time).toFixed(1), y(it).toFixed(1)]));
      const area = runs.map((run) => `M${run[0][0]} ${HEIGHT}L${run.join("L")}V${HEIGHT}Z`).join("");
      return [
        s("path", { class: `area line-${at}`, d: area }),
        s("path", { class: `line line-${at}`, d: runs.map((run) => `M${run.join("L")}h0`).join("") }),
      ];
    }),
    time !== undefined && s("path", { class: "cursor", d: `M${x(chosen.time)} 0V${HEIGHT}` }),
  );
  return card(
    title,
    h(
      "div",
      { class: "chart" },
      h(
        "div",
        { class: "y" },
        [top, top / 2, 0].map((value) => h("span", {}, format(value))),
      ),
      plot,
      h(
        "div",
        { class: "x" },
        [start, (start + last.time) / 2, last.time].map((it) => h("span", {}, clock(it))),
      ),
    ),
    [time !== undefined && h("span", { class: "muted" }, clock(chosen.time)), ...legend],
  );
}

/**
 * The stretches without a gap, as times and values.
 * @template {{time: number}} P
 * @param {P[]} points
 * @param {(point: P) => number | null} value
 */
function runsOf(points, value) {
  /** @type {[number, number][][]} */
  const runs = [];
  for (const point of points) {
    const [known, run] = [value(point), runs.at(-1)];
    if (known === null) continue;
    if (run && point.time - run[run.length - 1][0] < GAP_MS) run.push([point.time, known]);
    else runs.push([[point.time, known]]);
  }
  return runs;
}

/**
 * The next round number whose half is round too.
 * @param {number} value
 */
function roundUp(value) {
  if (value <= 0) return 2;
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([2, 4, 6, 8].find((step) => step * power >= value) ?? 10);
}

/**
 * @param {string} title
 * @param {number} time That of the chart's newest point.
 */
function isOutdated(title, time) {
  const known = newest.get(title);
  if (known?.time === time) return performance.now() - known.seenAt > SAMPLE_AGE_MS_MAX;
  newest.set(title, { time, seenAt: performance.now() });
  return false;
}
