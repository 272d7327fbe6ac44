// Formats values, qualities and times in the same way on all pages.

const LEVELS = ["good", "uncertain", "bad"];
const REASONS = [
  "comm-lost", "out-of-range", "invalid", "substituted", "blocked", "overflow", "stale", "clock-not-synchronised",
  "no-such-address", "device-failure", "config-fault", "not-yet-read", "dated-later", "disagree", "partial", "span-start",
]; // indexed by bit, as in gateway/core/quality.py

/** "good", "uncertain" or "bad". */
export const levelOf = (quality) => LEVELS[(quality >> 16) & 3];

/** "bad/comm-lost" */
export function qualityText(quality) {
  const reasons = REASONS.filter((_, bit) => quality & (1 << bit));
  return levelOf(quality) + (reasons.length ? `/${reasons.join("+")}` : "");
}

/** Formats a value as its label, or with the decimals that suit its deadband. `labels` maps values to labels. */
export function valueText(value, { decimals, labels } = {}) {
  if (value === null || value === undefined) return "-";
  const label = labels && labels[String(Number(value))];
  if (label !== undefined) return label;
  if (typeof value === "boolean") return value ? "on" : "off";
  if (typeof value !== "number") return String(value);
  if (decimals !== undefined && decimals !== null) return value.toFixed(Number(decimals));
  return String(value);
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
