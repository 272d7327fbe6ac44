// A chart of historical values that is extended with live values.
//
// uPlot provides the time axis, the cursor and the selection. trend-lanes.js and trend-paint.js lay out and draw the values.

import { formatOf, gatewayNow, onLive } from "./console.js";
import { SteadyDigits, timeText, valueText, zoneName } from "./texts.js";
import { extentOf, fetchHistory, Trail } from "./trend-data.js";
import { listenToInput } from "./trend-input.js";
import { groupLanes, neededHeight, placeLanes, scaleLane } from "./trend-lanes.js";
import { fontOf, Painter, style } from "./trend-paint.js";
import uPlot from "./vendor/uplot.js";

export { colour } from "./trend-paint.js";

const COLUMN_PX = 2;
const SHORTEST_MS = 1000;
const LONGEST_MS = 20 * 365 * 86400000;
const FITTED_MS = 60000; // the shortest span that `fitsData` chooses
const RELOAD_MS = 60000; // live columns get one value per second; a reload adds the values in between
const AXIS_EM = 3.4; // height of the time axis
const NOTE_EM = 1.7; // height of the note below it
const ruler = document.createElement("canvas").getContext("2d");

export class Trend {
  #trail = new Trail();
  #stop = new AbortController();
  #fitsData;
  #fitted = null; // { begin, span }: the range starts at the first value, and grows up to the requested span
  #hint = "";
  #readout = "";

  /**
   * `legend()` returns one widget (see live.js) per tag, in order. Its .cursor child shows the value at the cursor.
   * `span` is in ms, and `end` is null to follow the current time. `moved(trend)` is called after the range was changed.
   * `height` is in px, and grows if the lanes need more. A function instead gives the exact height, including the note.
   * `limits()` returns lines to draw: { tag, value, label, isRaised }. With `fitsData`, the chart starts at the first value.
   * `source` replaces `fetchHistory` for series that are not tags, and so have no live values. `gapHint` explains shaded areas.
   */
  constructor(element, {
    legend, span, end = null, moved = () => {}, height = 320, isFixed = false, fitsData = false, limits = () => [],
    source = null, gapHint = "Shaded areas have no good values.",
  }) {
    Object.assign(this, { element, legend, span, end, moved, height, limits, source, gapHint });
    this.#fitsData = fitsData && end === null;
    this.data = null; // see trend-data.js
    this.lines = []; // the name, unit, type and format of each series
    this.lanes = [];
    this.loading = 0;
    this.plot = null;
    this.fault = ""; // why no history is shown
    if (typeof height === "number") element.style.minHeight = `${height}px`;
    const { signal } = this.#stop;
    if (!isFixed) listenToInput(this, signal);
    const redraw = () => this.redraw();
    const [size, theme] = [new ResizeObserver(() => requestAnimationFrame(redraw)), new MutationObserver(redraw)];
    size.observe(element);
    theme.observe(document.documentElement, { attributeFilter: ["data-theme"] });
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", redraw, { signal });
    if (gatewayNow() && !source) this.#trail.record(legend());
    const unsubscribe = onLive((message) => { if (message.t && !source) this.#appendLive(); });
    signal.addEventListener("abort", () => {
      size.disconnect();
      theme.disconnect();
      unsubscribe();
    });
  }

  /** The gateway's time, or the browser's until the first live message. */
  get now() {
    return gatewayNow() || Date.now();
  }

  get range() {
    const end = this.end ?? this.now;
    return [end - this.span, end];
  }

  /** The span that was requested. The visible span is shorter while the chart starts at its first value. */
  get requestedSpan() {
    return this.#fitted?.span ?? this.span;
  }

  /** Shows a time range. If `end` is null, the chart follows the current time. */
  show(span, end) {
    [this.#fitsData, this.#fitted] = [false, null];
    this.span = Math.min(Math.max(span, SHORTEST_MS), LONGEST_MS);
    this.end = end !== null && gatewayNow() && end >= gatewayNow() ? null : end;
    this.redraw();
    this.moved(this);
    clearTimeout(this.waiting);
    this.waiting = setTimeout(() => this.load(), 150);
  }

  /** Zooms around the point at `share`, a fraction of the width from the left. */
  zoom(factor, share = this.end === null ? 1 : 0.5) {
    const [begin, end] = this.range;
    const span = this.span * factor;
    const middle = begin + (end - begin) * share;
    this.show(span, this.end === null && share > 0.9 ? null : middle + span * (1 - share));
  }

  pan(share) {
    this.show(this.span, this.range[1] + this.span * share);
  }

  /** Removes the chart and its listeners. */
  destroy() {
    this.#stop.abort();
    clearTimeout(this.waiting);
    this.loading += 1;
    this.plot?.destroy();
    this.note?.remove();
    this.element.removeAttribute("aria-busy");
    this.plot = this.data = null;
  }

  /** Loads the history of the visible range. */
  async load() {
    const names = this.legend().map((row) => row.dataset.name);
    const requestNumber = ++this.loading;
    if (!names.length) return;
    this.element.setAttribute("aria-busy", "true");
    if (!gatewayNow() && !this.source) await firstMessage(); // the browser's clock may differ from the gateway's
    if (requestNumber !== this.loading) return;
    const [begin, end] = this.range;
    const points = Math.max(50, Math.min(1000, Math.round(this.element.clientWidth / COLUMN_PX)));
    const [data, error] = await (this.source ?? fetchHistory)(names, begin, end, points).then((history) => [history], (reason) => [null, reason]);
    if (requestNumber !== this.loading) return;
    this.fault = error ? `Cannot load the history: ${error.message}` : "";
    this.loaded = performance.now();
    if (data || !this.data) { // without a history, the chart still shows live values
      this.data = data ?? { from: Math.round(begin), to: Math.round(begin), step: Math.ceil(this.span / points), series: names.map((name) => ({ name })) };
      this.#trail.merge(this.data, this.end ?? Infinity);
    }
    if (this.#fitsData && this.#fit()) {
      await this.load(); // with shorter steps
      return;
    }
    this.legend().forEach((row, number) => "past" in row.dataset && describePast(row, this.data.series[number]));
    this.lines = this.legend().map(describe);
    this.redraw();
    this.element.removeAttribute("aria-busy");
  }

  /** Shortens the span if the first value is in its second half. Returns whether it did. */
  #fit() {
    const [begin, end] = [extentOf(this.data)?.[0], this.range[1]];
    this.#fitsData = false;
    if (begin === undefined || end - begin > this.span / 2 || this.span <= FITTED_MS) return false;
    this.#fitted = { begin, span: this.span };
    this.#growFitted();
    return true;
  }

  #growFitted() {
    if (this.#fitted) this.span = Math.min(Math.max(this.range[1] - this.#fitted.begin, FITTED_MS), this.#fitted.span);
  }

  /** Extends the chart with live values. */
  #appendLive() {
    const isContinuous = this.#trail.record(this.legend());
    if (!this.plot || this.end !== null) return;
    this.#growFitted();
    if (document.hidden) this.loaded = -Infinity; // the columns miss these values, so reload them later
    else if (!isContinuous || performance.now() - this.loaded > Math.max(RELOAD_MS, this.data.step)) {
      this.loaded = performance.now();
      this.load();
    } else {
      this.#trail.extend(this.data);
      this.redraw();
    }
  }

  /** Lays out and draws the chart, for example after its limits have changed. */
  redraw() {
    if (!this.data || !this.lines.length) return;
    const em = Math.round(parseFloat(getComputedStyle(this.element).fontSize) * 0.82);
    const lanes = this.lanes = groupLanes(this.lines);
    const height = typeof this.height === "function"
      ? Math.max(this.height() - NOTE_EM * em, (AXIS_EM + 2) * em) : Math.max(this.height, neededHeight(lanes, em) + AXIS_EM * em);
    const size = { width: Math.max(120, this.element.clientWidth), height: Math.floor(height) };
    placeLanes(lanes, 0, size.height - AXIS_EM * em, em);
    const limits = this.limits().filter((limit) => Number.isFinite(limit.value));
    for (const lane of lanes.filter(({ isStrip }) => !isStrip)) {
      const lines = lane.numbers.map((number) => this.lines[number]);
      lane.limits = limits.filter((limit) => lines.some((line) => line.name === limit.tag));
      lane.isInteger = lines.every((line) => line.type === "int");
      scaleLane(lane, this.data, this.range, Math.max(2, Math.min(6, lane.height / (3 * em))));
    }
    ruler.font = fontOf(em);
    const widths = lanes.flatMap((lane) => lane.ticks ?? []).map((tick) => ruler.measureText(tick.text).width);
    this.gutter = Math.ceil(Math.max(2 * em, ...widths) / em + 0.6) * em;
    if (this.em !== em || !this.plot) this.#createPlot(size, em);
    const [min, max] = this.range;
    this.plot.batch(() => {
      this.plot.setData([[min, max], [null, null]], false);
      this.plot.setScale("x", { min, max });
      this.plot.setSize(size);
    });
  }

  #createPlot(size, em) {
    this.plot?.destroy();
    this.em = em;
    const grid = { stroke: () => style("--line"), width: 1 };
    const timeAxis = { stroke: () => style("--soft"), grid, ticks: { ...grid, size: em / 3 }, gap: em / 4, font: fontOf(em) };
    const options = {
      ...size,
      ms: 1,
      tzDate: (time) => uPlot.tzDate(new Date(time), zoneName()),
      legend: { show: false },
      cursor: { y: false, drag: { x: true, y: false, setScale: false }, points: { show: false }, bind: { dblclick: () => null } },
      select: { show: true },
      padding: [0, 2 * em, 0, () => this.gutter],
      scales: { x: { time: true }, y: { range: [0, 1] } },
      axes: [{ ...timeAxis, values: timeLabels, space: 7 * em, size: AXIS_EM * em, lineGap: 1.2 }, { show: false }],
      series: [{}, { paths: () => null, points: { show: false } }],
      hooks: { draw: [(plot) => this.#paint(plot)], setSelect: [() => this.#selected()], setCursor: [(plot) => this.#showCursorValues(plot)] },
    };
    this.plot = new uPlot(options, [this.range, [null, null]], this.element);
    this.note ??= Object.assign(document.createElement("p"), { className: "hint" });
    Object.assign(this.note.style, { fontSize: `${em}px`, lineHeight: NOTE_EM, minHeight: `${NOTE_EM}em`, margin: 0 });
    this.element.append(this.note);
  }

  #paint(plot) {
    if (!this.data) return;
    const ratio = plot.ctx.canvas.width / plot.width;
    const painter = new Painter(plot, { data: this.data, lines: this.lines, em: this.em * ratio, now: this.now, isFitted: Boolean(this.#fitted) });
    painter.paint(this.lanes.map((lane) => ({ ...lane, heading: lane.heading * ratio, top: lane.top * ratio, height: lane.height * ratio })));
    const omitted = this.data.series.filter((line) => line.omitted).map((line) => `${line.name} (${line.omitted.join(", ")})`);
    if (!this.lanes.length) this.#hint = "Text cannot be plotted.";
    else if (omitted.length) this.#hint = `Earlier values cannot be converted and are not plotted: ${omitted.join(", ")}.`;
    else if (!extentOf(this.data)) this.#hint = "No data in this time range.";
    else this.#hint = painter.hasGap ? this.gapHint : "";
    this.#showNote();
  }

  #showNote() {
    const text = this.fault || this.#readout || this.#hint;
    if (this.note && this.note.textContent !== text) this.note.textContent = text;
  }

  /** Shows the time at the cursor, and the values there: in the legend if it has cells for them, otherwise after the time. */
  #showCursorValues(plot) {
    if (!this.data) return;
    const { from, step, series } = this.data;
    const index = plot.cursor.left >= 0 ? Math.floor((plot.posToVal(plot.cursor.left, "x") - from) / step) : -1;
    const parts = index < 0 ? [] : [timeText(from + index * step)];
    this.legend().forEach((row, number) => {
      const line = this.lines[number];
      const text = line ? columnText(series[number]?.low?.[index], series[number]?.high?.[index], line) : "";
      const cell = row.querySelector(".cursor");
      if (cell) cell.textContent = text;
      else if (text) parts.push(/\d$/.test(text) ? `${text} ${line.unit}` : text);
    });
    this.#readout = parts.join(" · ");
    this.#showNote();
  }

  #selected() {
    const { select } = this.plot;
    if (select.width < 8) return;
    const [begin, end] = [select.left, select.left + select.width].map((at) => this.plot.posToVal(at, "x"));
    this.plot.setSelect({ left: 0, width: 0, top: 0, height: 0 }, false);
    this.show(end - begin, end);
  }
}

/** Returns the description of a widget's series. Its digits are independent of those of the live value. */
function describe(widget) {
  const { name, type, unit = "" } = widget.dataset;
  return { ...formatOf(widget), name, type, unit, digits: new SteadyDigits() };
}

/** Gives the legend's row of a removed tag the type, unit and labels that its history has. */
function describePast(row, { type = "float", unit = "", labels, low }) {
  if (!low?.some((value) => value !== null)) return;
  Object.assign(row.dataset, { type, unit }, labels && { labels: JSON.stringify(labels) });
  row.querySelector(".unit").textContent = unit;
}

/** Formats the range of values in one step. */
function columnText(low, high, line) {
  if (low === undefined) return "";
  if (low === null) return "no good value";
  const [lowest, highest] = [low, high].map((value) => {
    const isRounded = line.type === "int" && typeof value === "number" && !Number.isSafeInteger(value);
    return (isRounded ? "≈ " : "") + valueText(line.type === "bool" ? Boolean(value) : value, line);
  });
  if (lowest === highest) return lowest;
  return line.type === "bool" || line.labels ? `${lowest}, ${highest}` : `${lowest} to ${highest}`;
}

const firstMessage = () => new Promise((resolve) => {
  const unsubscribe = onLive(() => resolve(unsubscribe()));
  setTimeout(() => resolve(unsubscribe()), 2000);
});

/** Returns axis labels such as "08:06", with the date added where it changes. */
function timeLabels(plot, splits, _axis, _space, increment) {
  let before = "";
  return splits.map((time) => {
    const [day, clock] = timeText(time).split(" ");
    const fraction = increment < 1000 ? (time % 1000 / 1000).toFixed(increment < 100 ? 2 : 1).slice(1) : "";
    const text = increment >= 86400000 ? day : clock.slice(0, increment < 60000 ? 8 : 5) + fraction;
    const label = increment < 86400000 && day !== before ? `${text}\n${day}` : text;
    before = day;
    return label;
  });
}
