// What all pages do: live values, requests to the API, parts that load themselves anew, and how times are shown.

import htmx from "./vendor/htmx.js";
import "./horn.js";
import { toJson } from "./json.js";
import { findPlaces, isLive, onLive, start } from "./live.js";
import { renew } from "./session.js";
import { timeText, zoneChoice } from "./texts.js";

export { formatOf, gatewayNow, guard, onLive, valueAt } from "./live.js";
export { ageText, qualityText, timeText, valueText } from "./texts.js";

const REFRESH_S = 5;
const body = document.body;
export const base = new URL(body.dataset.base || "./", location.href);

/**
 * Sends a request to the console's API; a file is sent unchanged. If it is rejected, throws an Error with `status` and `problem`.
 * Pass `parseJson` as `parse` where 64-bit integers must be exact.
 */
export async function api(method, path, content, { parse = JSON.parse, isRetry = false } = {}) {
  const headers = { "X-CSRF-Token": body.dataset.csrf };
  const isPlain = content === undefined || content instanceof Blob;
  if (!isPlain) headers["Content-Type"] = "application/json";
  const text = isPlain ? content : toJson(content);
  let response;
  try {
    response = await fetch(new URL(`api/v1/${path}`, base), { method, headers, body: text });
  } catch {
    throw Object.assign(new Error("the console does not answer"), { status: 0, problem: {} });
  }
  const found = response.status === 204 ? null : parse(await response.text());
  if (!isRetry && (response.status === 401 || found?.field === "X-CSRF-Token")) {
    await renew();
    return api(method, path, content, { parse, isRetry: true });
  }
  if (!response.ok) throw Object.assign(new Error(found.detail || found.title), { status: response.status, problem: found });
  return found;
}

// Times: <time data-ms> is written by the console in the plant's zone.

function writeTimes() {
  if (zoneChoice() === "plant") return;
  for (const time of document.querySelectorAll("time[data-ms]")) time.textContent = timeText(Number(time.dataset.ms));
}

/** A choice that this browser keeps. */
function keep(select, name, change) {
  if (!select) return;
  select.value = localStorage.getItem(name) || select.options[0].value;
  select.addEventListener("change", () => {
    localStorage.setItem(name, select.value);
    change(select.value);
  });
}

function useTheme(theme) {
  document.cookie = `theme=${theme}; path=${base.pathname}; max-age=31536000; samesite=strict`;
  if (theme === "auto") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = theme;
}

keep(document.getElementById("zone"), "zone", () => location.reload());
keep(document.getElementById("theme"), "theme", useTheme);
writeTimes();

// On a phone the menu is wider than the page: it begins where people are.
const current = document.querySelector(".menu [aria-current]");
if (current) current.parentElement.scrollLeft = current.offsetLeft - 48;

if (document.getElementById("clock")) {
  start();
  // Parts with hx-trigger="refresh from:body" load themselves anew while somebody looks.
  let count = 0;
  onLive(() => {
    count += 1;
    if (count % REFRESH_S === 0 && isLive() && !document.querySelector("dialog[open]")) htmx.trigger(body, "refresh");
  });
  let focused = -1; // who goes through a page with the keyboard stays where he is
  body.addEventListener("htmx:beforeSwap", ({ detail }) => {
    focused = [...detail.target.querySelectorAll("a, button, input")].indexOf(document.activeElement);
  });
  body.addEventListener("htmx:afterSettle", ({ target }) => {
    if (focused >= 0) target.querySelectorAll("a, button, input")[focused]?.focus({ preventScroll: true });
    focused = -1;
    findPlaces();
    writeTimes();
  });
}
