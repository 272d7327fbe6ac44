// Draws the lanes of a trend on its canvas.
//
// Each time step is a column from its lowest to its highest value, so no peak is lost at any zoom level.
// A step without a good value has no column: nothing is drawn across a gap.

import { valueText } from "./texts.js";

const SHADE = 0.14; // opacity of the shading for periods without a good value
const STATE_BARS = [0.08, 0.32, 0.16, 0.24]; // height of the bar below each state of a switch or enumeration, as a share of its lane
const LINE_EM = 1.1; // the room that a label needs
const COLOURS = 8;

export const style = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
export const colour = (index) => style(`--line-${(index % COLOURS) + 1}`);
export const fontOf = (px) => `${px}px system-ui, sans-serif`;

/** Paints one frame. All lengths are in canvas pixels. */
export class Painter {
  hasGap = false;
  #labelled = []; // the vertical positions of the axis labels so far

  /** `lines` describe the series of `data`, `em` is the size of the type, and nothing is drawn after `now`. */
  constructor(plot, { data, lines, em, now, isFitted }) {
    Object.assign(this, { plot, data, lines, em, now, isFitted, ctx: plot.ctx, box: plot.bbox });
    this.thin = Math.max(1, Math.round(em / 12));
  }

  paint(lanes) {
    const { ctx, box, em } = this;
    for (const lane of lanes) {
      ctx.save();
      ctx.font = fontOf(em);
      ctx.textBaseline = "middle";
      this.#frame(lane, lanes.length);
      ctx.beginPath();
      ctx.rect(box.left, lane.top, box.width, lane.height);
      ctx.clip();
      if (lane.isStrip) this.#strip(lane);
      else this.#values(lane);
      ctx.restore();
    }
  }

  /** Draws the lane's title, outline and axis. */
  #frame(lane, laneCount) {
    const { ctx, box, em, thin } = this;
    ctx.fillStyle = style("--line");
    for (const y of [lane.top, lane.top + lane.height, ...(lane.ticks ?? []).map((tick) => yOf(lane, tick.value))]) {
      ctx.fillRect(box.left, Math.round(y), box.width, thin);
    }
    ctx.fillStyle = style("--soft");
    ctx.textAlign = "right";
    for (const { value, text } of lane.ticks ?? []) {
      const y = yOf(lane, value);
      if (this.#labelled.some((other) => Math.abs(other - y) < LINE_EM * em)) continue;
      this.#labelled.push(y);
      ctx.fillText(text, box.left - em / 2, y);
    }
    if (laneCount > 1 && lane.heading < LINE_EM * em) return;
    ctx.textAlign = "left";
    const titles = [[lane.title, style("--text")]];
    if (laneCount > 1) titles.push(...lane.numbers.map((number) => [this.lines[number].name, colour(number)]));
    let left = box.left;
    for (const [text, fill] of titles.filter(([title]) => title)) {
      const width = ctx.measureText(text).width;
      if (left > box.left && left + width > box.left + box.width) break;
      ctx.fillStyle = fill;
      ctx.fillText(text, left, lane.top - Math.min(em * 0.7, laneCount > 1 ? lane.heading / 2 : Infinity));
      left += width + em;
    }
  }

  /**
   * Calls `draw(left, width, isGood, index)` for each visible column, or for both parts of one that is only partly good.
   * The good part is on the right if the values start there, otherwise on the left.
   */
  #columns(line, draw) {
    const { plot, box, now, data: { from, step } } = this;
    const shares = new Map();
    for (let i = 0; i < line.partly?.length; i += 2) shares.set(line.partly[i], line.partly[i + 1]);
    line.low?.forEach((low, index) => {
      const at = from + index * step;
      const [left, right] = [at, Math.min(at + step, now)].map((time) => Math.round(plot.valToPos(time, "x", true)));
      if (at >= now || right < box.left || left > box.left + box.width) return;
      const width = Math.max(1, right - left);
      if (low === null || !shares.has(index)) return draw(left, width, low !== null, index);
      const [good, bad] = [shares.get(index), 1 - shares.get(index)].map((share) => Math.max(1, Math.round(width * share)));
      const isStart = (line.low[index - 1] ?? null) === null && line.low[index + 1] !== null;
      draw(isStart ? left : left + width - bad, bad, false, index);
      draw(isStart ? left + width - good : left, good, true, index);
    });
  }

  /** Shades the periods without a good value. The time before the values start stays blank. */
  #gaps(lane, number) {
    const { ctx } = this;
    const line = this.data.series[number];
    const first = line.isLiveOnly || this.isFitted ? line.low?.findIndex((low) => low !== null) : -1;
    ctx.globalAlpha = SHADE / Math.sqrt(lane.numbers.length);
    ctx.fillStyle = colour(number);
    this.#columns(line, (left, width, isGood, index) => {
      if (isGood || (first >= 0 && index <= first)) return;
      this.hasGap = true;
      ctx.fillRect(left, lane.top, width, lane.height);
    });
    ctx.globalAlpha = 1;
  }

  #values(lane) {
    const { ctx } = this;
    const thickness = this.em * 0.14;
    for (const number of lane.numbers) this.#gaps(lane, number);
    for (const limit of lane.limits) this.#limit(lane, limit);
    for (const number of lane.numbers) {
      const line = this.data.series[number];
      ctx.fillStyle = colour(number);
      this.#columns(line, (left, width, isGood, index) => {
        if (!isGood) return;
        const [top, bottom] = [yOf(lane, line.high[index]), yOf(lane, line.low[index])];
        ctx.fillRect(left, top - thickness / 2, width, bottom - top + thickness);
      });
    }
  }

  #limit(lane, { value, label = "", isRaised = false }) {
    const { ctx, box, em, thin } = this;
    const y = Math.round(yOf(lane, value));
    ctx.fillStyle = style(isRaised ? "--bad" : "--soft");
    for (let x = box.left; x < box.left + box.width; x += em * 0.9) ctx.fillRect(x, y, em * 0.55, thin * (isRaised ? 2 : 1));
    if (lane.height < 2 * LINE_EM * em) return;
    ctx.fillText(`${label} ${value}`.trim(), box.left + em / 2, y + (y - lane.top > em * 1.3 ? -0.65 : 0.85) * em);
  }

  /** Draws each period in one state as a bar with its name, and each step with a change as a solid column. */
  #strip(lane) {
    const { ctx, box, em } = this;
    const [number] = lane.numbers;
    const [line, { type, labels }] = [this.data.series[number], this.lines[number]];
    const states = Object.keys(labels ?? { 0: "", 1: "" });
    const blocks = [];
    this.#gaps(lane, number);
    this.#columns(line, (left, width, isGood, index) => {
      if (!isGood) return;
      const state = line.low[index] === line.high[index] ? line.low[index] : null;
      const [block, right] = [blocks.at(-1), left + width];
      if (block?.state === state && block.right >= left) block.right = right;
      else blocks.push({ state, left: Math.max(left, box.left), right });
    });
    const [fill, ink] = [colour(number), style("--text")];
    for (const { state, left, right } of blocks) {
      ctx.fillStyle = fill;
      const height = Math.ceil(lane.height * (state === null ? 1 : STATE_BARS.at(states.indexOf(String(state)) % STATE_BARS.length)));
      ctx.fillRect(left, lane.top + lane.height - height, right - left, height);
      if (state === null || lane.height < LINE_EM * em) continue;
      const text = valueText(type === "bool" ? Boolean(state) : state, { labels });
      ctx.fillStyle = ink;
      if (ctx.measureText(text).width + em * 0.6 < right - left) ctx.fillText(text, left + em * 0.4, lane.top + Math.max(lane.height * 0.36, em * 0.55));
    }
  }
}

const yOf = (lane, value) => lane.top + lane.height * ((lane.high / 2 - Number(value) / 2) / (lane.high / 2 - lane.low / 2));
