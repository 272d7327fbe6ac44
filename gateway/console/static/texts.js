// Formats values, qualities and times in the same way on all pages.

const LEVELS = ["good", "uncertain", "bad"];
const REASONS = [
  "comm-lost", "out-of-range", "invalid", "substituted", "blocked", "overflow", "stale", "clock-not-synchronised",
  "no-such-address", "device-failure", "config-fault", "not-yet-read", "dated-later", "disagree", "partial", "span-start",
  null, null, "possible-repeat",
]; // indexed by bit, as in gateway/core/quality.py; two bits are the level

/** "good", "uncertain" or "bad". */
export const levelOf = (quality) => LEVELS[(quality >> 16) & 3];

/** "bad/comm-lost" */
export function qualityText(quality) {
  const reasons = REASONS.filter((name, bit) => name && quality & (1 << bit));
  return levelOf(quality) + (reasons.length ? `/${reasons.join("+")}` : "");
}

/**
 * Formats a value as its label, or with `decimals`. `labels` maps values to labels.
 * A number without `decimals` has all its digits, or a steady number of them if `digits` is a `SteadyDigits`.
 */
export function valueText(value, { decimals, labels, digits, isExact } = {}) {
  if (value === null || value === undefined) return "-";
  const label = labels && labels[String(typeof value === "bigint" ? value : Number(value))];
  if (label !== undefined) return label;
  if (typeof value === "boolean") return value ? "on" : "off";
  if (typeof value !== "number" || !(Math.abs(value) < 1e15)) return String(value);
  if (decimals === undefined || decimals === null) return digits ? digits.text(value, isExact) : String(value);
  const text = value.toFixed(Number(decimals));
  return Number(text) === 0 && value !== 0 ? significant(value, 2) : text; // only zero is shown as zero
}

const SIGNIFICANT = 4; // as in gateway/api/management/tags/number_text.py
const SMALL = 1e-4; // smaller numbers are written with an exponent

const significant = (value, count) => (Math.abs(value) < SMALL ? value.toExponential(count - 1) : value.toPrecision(count));

/** Returns the decimal exponent of a number, and how many digits follow the first in its shortest form. */
function shapeOf(value) {
  const [mantissa, exponent] = Math.abs(value).toExponential().split("e");
  return [Number(exponent), Math.max(0, mantissa.length - 2)];
}

/** Formats the successive values of one tag with as many decimals as any of them needed: 21.5, 21.25, 21.50, 22.00. */
export class SteadyDigits {
  #largest = 0;
  #decimals = 0;
  #mantissa = 0;

  /** Rounds to four significant digits of the largest value so far, but to at least one decimal. With `isExact` it only pads. */
  text(value, isExact = false) {
    const [exponent, mantissa] = shapeOf(value);
    const needed = Math.max(0, mantissa - exponent);
    this.#largest = Math.max(this.#largest, Math.abs(value));
    if (this.#largest < SMALL && value !== 0) {
      this.#mantissa = Math.min(Math.max(this.#mantissa, mantissa), SIGNIFICANT - 1);
      return value.toExponential(isExact ? Math.max(this.#mantissa, mantissa) : this.#mantissa);
    }
    if (this.#largest < SMALL) return "0";
    this.#decimals = Math.max(this.#decimals, needed);
    const decimals = Math.min(this.#decimals, Math.max(1, SIGNIFICANT - 1 - shapeOf(this.#largest)[0]));
    const text = value.toFixed(decimals);
    if (needed <= decimals) return text;
    if (isExact) return String(value);
    return Math.abs(Number(text) - value) > Math.abs(value) / 200 ? significant(value, 3) : text;
  }
}

// Large numbers, as in gateway/features/consumption/texts.py.

const NEXT_PREFIX = { "": ["k", 1e4], k: ["M", 1e6], M: ["G", 1e6] }; // with the value from which it is used

/** Separates thousands with narrow spaces, which no reader takes for a decimal mark. */
export const groupDigits = (text) => text.replace(/^-?\d+(?=\.|$)/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, "\u202f"));

/** Returns the unit in which values up to `largest` are easy to read, and their divisor: ["kWh", 1000] for 25000 Wh. */
export function prefixedUnit(largest, unit) {
  const [, prefix, rest] = /^([kM]?)(Wh?|varh?|VAh?)$/.exec(unit) ?? [];
  if (!rest || !(Math.abs(largest) >= NEXT_PREFIX[prefix][1])) return [unit, 1];
  const [shown, divisor] = prefixedUnit(largest / 1000, NEXT_PREFIX[prefix][0] + rest);
  return [shown, divisor * 1000];
}

/** Formats the successive values of a tag with grouped digits. With `mayScale`, the prefix suits the largest value so far. */
export class LargeNumbers {
  #largest = 0;
  #digits = new Map(); // by unit

  constructor(unit, { mayScale }) {
    Object.assign(this, { tagUnit: unit, unit, mayScale });
  }

  /** Returns the text of a value, in `this.unit`. */
  text(value, format) {
    if (this.mayScale && Number.isFinite(value)) this.#largest = Math.max(this.#largest, Math.abs(value));
    const [unit, divisor] = prefixedUnit(this.#largest, this.tagUnit);
    this.unit = typeof value === "number" ? unit : this.tagUnit;
    if (this.unit === this.tagUnit) return groupDigits(valueText(value, format));
    if (!this.#digits.has(unit)) this.#digits.set(unit, new SteadyDigits());
    return groupDigits(valueText(value / divisor, { digits: this.#digits.get(unit) }));
  }
}

/** "12 s ago" */
export function ageText(ms) {
  if (ms < 0) return "never";
  const seconds = Math.round(ms / 1000);
  if (seconds < 2) return "now";
  if (seconds < 120) return `${seconds} s ago`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min ago`;
  return seconds < 172800 ? `${Math.round(seconds / 3600)} h ago` : `${Math.round(seconds / 86400)} days ago`;
}

// Times are in the plant's time zone, unless the user chose another one in the footer.

const ZONES = { plant: document.body.dataset.zone || "UTC", browser: undefined, utc: "UTC" };
const formats = new Map();

export const zoneChoice = () => localStorage.getItem("zone") || "plant";
export const zoneName = () => ZONES[zoneChoice()] || Intl.DateTimeFormat().resolvedOptions().timeZone;

function format(zone) {
  if (!formats.has(zone)) {
    formats.set(zone, new Intl.DateTimeFormat("en", {
      timeZone: zone, hourCycle: "h23", timeZoneName: "longOffset",
      year: "numeric", month: "2-digit", day: "2-digit", hour: "2-digit", minute: "2-digit", second: "2-digit",
    }));
  }
  return formats.get(zone);
}

/** Returns the parts of a time in the selected zone: { year, month, day, hour, minute, second, offset }. */
export function timeParts(ms) {
  const parts = Object.fromEntries(format(ZONES[zoneChoice()]).formatToParts(ms).map((part) => [part.type, part.value]));
  return { ...parts, offset: parts.timeZoneName.replace("GMT", "") || "+00:00" };
}

/** "08:06:34 +01:00" */
export function clockText(ms) {
  const { hour, minute, second, offset } = timeParts(ms);
  return `${hour}:${minute}:${second} ${offset}`;
}

/** "2026-12-24 08:06:34+01:00" */
export function timeText(ms) {
  const { year, month, day, hour, minute, second, offset } = timeParts(ms);
  return `${year}-${month}-${day} ${hour}:${minute}:${second}${offset}`;
}

/** "2026-12-24T08:06:34", the value of a datetime-local input, in the selected zone. */
export const localTimeText = (ms) => timeText(ms).slice(0, 19).replace(" ", "T");

/**
 * Parses the value of a datetime-local input in the selected zone. Returns the time in ms, or NaN if the clocks skip it.
 * Of a time that occurs twice, it returns the first.
 */
export function parseLocalTime(text) {
  const asUtc = Date.parse(`${text}Z`);
  if (Number.isNaN(asUtc)) return NaN;
  const offsetAt = (ms) => Date.parse(`${localTimeText(ms)}Z`) - ms;
  const candidates = [-86400000, 86400000].map((shift) => asUtc - offsetAt(asUtc + shift));
  return candidates.find((ms) => Number.isFinite(ms) && ms + offsetAt(ms) === asUtc) ?? NaN;
}
