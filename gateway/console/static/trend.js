// A chart of historical values that is extended with live values.
//
// Each time step is a column from its lowest to its highest value, so no peak is lost at any zoom level.
// A step without a good value has no column: nothing is drawn across a gap.

import { api, formatOf, gatewayNow, onLive, valueAt, valueText } from "./console.js";
import { timeText, zoneName } from "./texts.js";
import uPlot from "./vendor/uplot.js";

const COLUMN_PX = 2;
const SHORTEST_MS = 1000;
const LONGEST_MS = 20 * 365 * 86400000;
const RELOAD_MS = 60000; // live columns get one value per second; a reload adds the values in between
const HOLD_MS = 3500; // across a longer gap between messages, the value is unknown
const TRAIL = 120;
const SHADE = 0.14; // opacity of the shading for periods without a good value
const COLOURS = 8;

const style = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
export const colour = (index) => style(`--line-${(index % COLOURS) + 1}`);

export class Trend {
  /**
   * `legend()` returns one element per tag, in order, with data-tag and data-name. Its .cursor child shows the value at
   * the cursor. `span` is in ms and `height` in px. `moved(trend)` is called after the time range changes.
   */
  constructor(element, { legend, span, end = null, moved = () => {}, height = 320, isFixed = false }) {
    this.element = element;
    this.legend = legend;
    this.span = span;
    this.end = end; // null: follow the current time
    this.moved = moved;
    this.height = height;
    this.data = null; // in the format of the history API
    this.loading = 0;
    this.plot = null;
    this.trail = []; // recent live samples, which can arrive before the history does
    this.reached = 0; // the time up to which `data` is filled
    this.outdated = []; // per series, the live value that the history has already superseded, if any
    this.fault = ""; // why no history is shown
    element.style.minHeight = `${height}px`;
    if (!isFixed) this.#listen();
    new ResizeObserver(() => this.plot?.setSize(this.#size())).observe(element);
    if (gatewayNow()) this.trail.push(this.#liveSample());
    onLive(() => this.#appendLive());
  }

  get range() {
    const end = this.end ?? (gatewayNow() || Date.now());
    return [end - this.span, end];
  }

  /** Shows a time range. If `end` is null, the chart follows the current time. */
  show(span, end) {
    this.span = Math.min(Math.max(span, SHORTEST_MS), LONGEST_MS);
    this.end = end !== null && gatewayNow() && end >= gatewayNow() ? null : end;
    if (this.plot) this.#scale();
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

  /** Loads the history of the visible range. */
  async load() {
    const tags = this.legend().map((row) => row.dataset.name);
    const requestNumber = ++this.loading;
    if (!tags.length) {
      this.data = null;
      this.plot?.destroy();
      this.plot = null;
      return;
    }
    this.element.setAttribute("aria-busy", "true");
    if (!gatewayNow()) await firstMessage(); // the browser's clock may differ from the gateway's
    if (requestNumber !== this.loading) return;
    const [begin, end] = this.range;
    const query = new URLSearchParams(tags.map((tag) => ["tag", tag]));
    query.set("from", new Date(begin).toISOString());
    query.set("to", new Date(end).toISOString());
    query.set("points", Math.max(50, Math.min(1000, Math.round(this.element.clientWidth / COLUMN_PX))));
    try {
      const data = await api("GET", `history?${query}`);
      if (requestNumber !== this.loading) return;
      this.data = data;
      this.loaded = performance.now();
      this.reached = data.to;
      this.outdated = findOutdated(data, this.trail.findLast((sample) => sample.at <= data.to));
      if (this.end === null) this.trail.forEach((now, index) => { if (index) this.#fill(this.trail[index - 1], now); });
      this.fault = data.series.some((line) => line.low?.length) ? "" : "No data in this time range.";
      this.#draw();
    } catch (error) {
      if (requestNumber !== this.loading) return;
      this.fault = `Cannot load the history: ${error.message}`;
      this.#showNote(this.fault);
      if (!this.data && this.end === null) this.#startEmpty(end); // still show live values
    } finally {
      this.element.removeAttribute("aria-busy");
    }
  }

  #startEmpty(end) {
    const series = this.legend().map((row) => ({ name: row.dataset.name, unit: row.querySelector(".unit")?.textContent, ...formatOf(row) }));
    this.reached = Math.round(this.trail[0]?.at ?? end);
    this.data = { from: this.reached, to: this.reached, step: Math.max(1, Math.round(this.span / 500)), series };
    this.trail.forEach((now, index) => { if (index) this.#fill(this.trail[index - 1], now); });
    this.#draw();
  }

  #showNote(text) {
    this.note ??= this.element.appendChild(Object.assign(document.createElement("p"), { className: "hint" }));
    if (this.note.textContent !== text) this.note.textContent = text;
  }

  #size() {
    return { width: Math.max(200, this.element.clientWidth), height: this.height };
  }

  #columns() {
    const { from, step, series } = this.data;
    const count = Math.max(1, ...series.map((line) => line.low?.length || 0));
    const times = Array.from({ length: count }, (_, index) => from + index * step);
    return [times, ...series.map((line) => times.map((_, index) => line.high?.[index] ?? null))];
  }

  #draw() {
    const { series } = this.data;
    const units = [...new Set(series.map((line) => line.unit || ""))];
    const key = JSON.stringify([units, series.map((line) => line.name)]);
    if (this.plot && this.key === key) {
      this.plot.setData(this.#columns(), false);
      this.#scale();
      return;
    }
    this.plot?.destroy();
    this.key = key;
    const grid = { stroke: style("--line"), width: 1 };
    const axis = { stroke: style("--soft"), grid, ticks: grid, font: "12px system-ui, sans-serif" };
    const options = {
      ...this.#size(),
      ms: 1,
      tzDate: (time) => uPlot.tzDate(new Date(time), zoneName()),
      legend: { show: false },
      cursor: { drag: { x: true, y: false, setScale: false }, points: { show: false } },
      select: { show: true },
      scales: {
        x: { time: true },
        ...Object.fromEntries(units.map((unit) => [`y ${unit}`, { range: () => this.#valueRange(unit) }])),
      },
      axes: [
        { ...axis, values: timeLabels, space: 80 },
        ...units.slice(0, 2).map((unit, index) => ({
          ...axis, scale: `y ${unit}`, side: index ? 1 : 3, size: this.element.clientWidth < 500 ? 44 : 60, label: unit || undefined, labelSize: unit ? 16 : 0,
          labelFont: axis.font, grid: index ? { show: false } : grid,
        })),
      ],
      series: [{}, ...series.map((line) => ({ scale: `y ${line.unit || ""}`, paths: () => null, points: { show: false } }))],
      hooks: { draw: [() => this.#paint()], setSelect: [() => this.#selected()], setCursor: [() => this.#showCursorValues()] },
    };
    this.plot = new uPlot(options, this.#columns(), this.element);
    this.#scale();
  }

  #scale() {
    const [min, max] = this.range;
    this.plot.setScale("x", { min, max });
  }

  /** Returns the range of the visible values with this unit, with some padding. */
  #valueRange(unit) {
    const { from, step, series } = this.data;
    const [begin, end] = this.range;
    let [low, high] = [Infinity, -Infinity];
    for (const line of series) {
      if ((line.unit || "") !== unit) continue;
      line.low?.forEach((number, index) => {
        const at = from + index * step;
        if (number === null || at + step < begin || at > end) return;
        low = Math.min(low, number);
        high = Math.max(high, line.high[index]);
      });
    }
    if (low > high) return [0, 1];
    const padding = (high - low) * 0.06 || Math.abs(high) * 0.05 || 1;
    return [low - padding, high + padding];
  }

  #paint() {
    const { plot } = this;
    const { ctx, bbox } = plot;
    const { from, step, series } = this.data;
    const ratio = devicePixelRatio;
    const now = gatewayNow() || Date.now();
    ctx.save();
    ctx.beginPath();
    ctx.rect(bbox.left, bbox.top, bbox.width, bbox.height);
    ctx.clip();
    /** Calls `draw(left, width, share, index)` for each visible column. `share` is its fraction, from the left, with a good value. */
    const columns = (line, draw) => {
      const shares = new Map();
      for (let i = 0; i < line.partly?.length; i += 2) shares.set(line.partly[i], line.partly[i + 1]);
      line.low?.forEach((low, index) => {
        const at = from + index * step;
        const [left, right] = [at, Math.min(at + step, now)].map((time) => Math.round(plot.valToPos(time, "x", true)));
        if (at >= now || right < bbox.left || left > bbox.left + bbox.width) return;
        draw(left, Math.max(ratio, right - left), low === null ? 0 : shares.get(index) ?? 1, index);
      });
    };
    let hasGap = false;
    ctx.globalAlpha = SHADE / Math.sqrt(series.length);
    series.forEach((line, number) => {
      ctx.fillStyle = colour(number);
      columns(line, (left, width, share) => {
        if (share === 1) return;
        hasGap = true;
        const shaded = Math.max(ratio, Math.round(width * (1 - share)));
        ctx.fillRect(left + width - shaded, bbox.top, shaded, bbox.height);
      });
    });
    ctx.globalAlpha = 1;
    series.forEach((line, number) => {
      const scale = `y ${line.unit || ""}`;
      const thickness = 1.6 * ratio;
      ctx.fillStyle = colour(number);
      columns(line, (left, width, share, index) => {
        if (share === 0) return;
        const top = plot.valToPos(line.high[index], scale, true);
        const height = plot.valToPos(line.low[index], scale, true) - top;
        ctx.fillRect(left, top - thickness / 2, width * share, height + thickness);
      });
    });
    ctx.restore();
    this.#showNote(this.fault || (hasGap ? "Shaded areas have no good values." : ""));
  }

  /** Shows the values at the cursor in the legend. */
  #showCursorValues() {
    const { idx, left } = this.plot.cursor;
    const rows = this.legend();
    const isOut = idx === null || idx === undefined || left < 0;
    this.data.series.forEach((line, number) => {
      const cursor = rows[number]?.querySelector(".cursor");
      if (!cursor) return;
      const [low, high] = isOut ? [undefined, undefined] : [line.low?.[idx], line.high?.[idx]];
      if (low === undefined) cursor.textContent = "";
      else if (low === null) cursor.textContent = "no good value";
      else cursor.textContent = low === high ? valueText(low, line) : `${valueText(low, line)} to ${valueText(high, line)}`;
    });
    this.element.title = isOut ? "" : timeText(this.data.from + idx * this.data.step);
  }

  #selected() {
    const { select } = this.plot;
    if (select.width < 8) return;
    const [begin, end] = [select.left, select.left + select.width].map((at) => this.plot.posToVal(at, "x"));
    this.plot.setSelect({ left: 0, width: 0, top: 0, height: 0 }, false);
    this.show(end - begin, end);
  }

  #liveSample() {
    const values = this.legend().map((row) => valueAt(row));
    return { at: gatewayNow(), numbers: values.map((value) => numberOf(value)), times: values.map((value) => value?.time) };
  }

  /** Extends the chart with live values. */
  #appendLive() {
    const now = this.#liveSample();
    const before = this.trail.at(-1);
    this.trail.push(now);
    if (this.trail.length > TRAIL) this.trail.shift();
    if (!this.plot || !this.data || this.end !== null || document.hidden) return;
    if (!before || !isContinuous(before, now) || performance.now() - this.loaded > Math.max(RELOAD_MS, this.data.step)) {
      this.loaded = performance.now();
      this.load();
      return;
    }
    this.#fill(before, now);
    this.plot.setData(this.#columns(), false);
    this.#scale();
  }

  /** Fills the columns between two live samples, holding the value of the first. */
  #fill(before, now) {
    const { from, step, series } = this.data;
    const indexAt = (time) => Math.floor((time - from) / step);
    if (now.at <= this.reached) return;
    const [first, last] = [indexAt(Math.max(this.reached, before.at)), indexAt(now.at)];
    series.forEach((line, number) => {
      line.low ??= [];
      line.high ??= [];
      const outdated = this.outdated[number];
      const add = (index, sample) => {
        const isOutdated = outdated && sample.numbers[number] === outdated.value && sample.times[number] === outdated.time
          && from + index * step < outdated.until;
        const value = isOutdated ? outdated.replacement : sample.numbers[number];
        while (line.low.length <= index) {
          line.low.push(null);
          line.high.push(null);
        }
        if (value === null || value === undefined) return;
        line.low[index] = Math.min(line.low[index] ?? value, value);
        line.high[index] = Math.max(line.high[index] ?? value, value);
      };
      if (isContinuous(before, now)) for (let index = first; index <= last; index += 1) add(index, before);
      add(last, now);
    });
    this.reached = now.at;
  }

  // Mouse wheel, touch and keyboard

  #listen() {
    const { element } = this;
    const fingers = new Map();
    const shareAt = (x) => {
      const { left, width } = this.plot.over.getBoundingClientRect();
      return Math.min(Math.max((x - left) / width, 0), 1);
    };
    element.tabIndex = 0;
    element.addEventListener("wheel", (event) => {
      if (!this.plot) return;
      event.preventDefault();
      if (event.shiftKey || Math.abs(event.deltaX) > Math.abs(event.deltaY)) this.pan((event.deltaX || event.deltaY) / 1000);
      else this.zoom(event.deltaY > 0 ? 1.25 : 0.8, shareAt(event.clientX));
    }, { passive: false });
    element.addEventListener("keydown", (event) => {
      const act = {
        ArrowLeft: () => this.pan(-0.25), ArrowRight: () => this.pan(0.25), "+": () => this.zoom(0.5), "-": () => this.zoom(2),
        End: () => this.show(this.span, null),
      }[event.key];
      if (!act) return;
      event.preventDefault();
      act();
    });
    element.addEventListener("pointerdown", (event) => {
      if (event.pointerType === "touch") fingers.set(event.pointerId, event.clientX);
    });
    element.addEventListener("pointermove", (event) => {
      if (!fingers.has(event.pointerId) || !this.plot) return;
      const before = [...fingers.values()];
      fingers.set(event.pointerId, event.clientX);
      const after = [...fingers.values()];
      const width = this.plot.over.clientWidth;
      if (after.length === 1) this.pan((before[0] - after[0]) / width);
      else if (after.length === 2) {
        const [was, is] = [before, after].map(([a, b]) => Math.max(20, Math.abs(a - b)));
        this.zoom(was / is, shareAt((after[0] + after[1]) / 2));
      }
    });
    for (const name of ["pointerup", "pointercancel"]) element.addEventListener(name, (event) => fingers.delete(event.pointerId));
  }
}

const firstMessage = () => new Promise((resolve) => {
  onLive(resolve);
  setTimeout(resolve, 2000);
});

const isContinuous = (before, now) => now.at >= before.at && now.at - before.at < HOLD_MS;

/**
 * Returns, for each series, the value of the live `sample` if the history already has a newer one, otherwise null.
 *
 * A value can be dated earlier than it arrives, like the mean of a window. Holding its predecessor after the end of the
 * history would draw a false spike. The history is newer only if it changes after the live value's own timestamp;
 * otherwise a live value that differs is a real change.
 */
function findOutdated({ from, to, step, series }, sample) {
  return series.map(({ low = [], high = [] }, number) => {
    const [value, time, replacement] = [sample?.numbers[number], sample?.times[number], low.at(-1)];
    if (![value, time, replacement].every(Number.isFinite) || replacement !== high.at(-1)) return null;
    const changed = low.findLastIndex((lowest, index) => lowest !== replacement || high[index] !== replacement);
    return changed >= 0 && from + changed * step > time ? { value, time, replacement, until: to + HOLD_MS } : null;
  });
}

/** Returns the value as a number if it is numeric and good, otherwise null. */
function numberOf({ value = null, quality = 0 } = {}) {
  const number = ["boolean", "bigint"].includes(typeof value) ? Number(value) : value;
  return typeof number === "number" && !quality ? number : null;
}

/** Returns axis labels such as "08:06", with the date added where it changes. */
function timeLabels(plot, splits, _axis, _space, increment) {
  let before = "";
  return splits.map((time) => {
    const [day, clock] = timeText(time).split(" ");
    const text = increment >= 86400000 ? day : clock.slice(0, increment < 60000 ? 8 : 5);
    const label = increment < 86400000 && day !== before ? `${text}\n${day}` : text;
    before = day;
    return label;
  });
}
