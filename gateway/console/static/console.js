// Shared by all pages: live values, API requests, periodic refresh of page sections, and time formatting.

import htmx from "./vendor/htmx.js";
import "./horn.js";
import "./pressed.js";
import { toJson } from "./json.js";
import { findWidgets, isLive, onLive, start } from "./live.js";
import { renew } from "./session.js";
import { timeText, zoneChoice } from "./texts.js";

export { formatOf, gatewayNow, guard, onLive, valueAt } from "./live.js";
export { ageText, qualityText, timeText, valueText } from "./texts.js";

const REFRESH_S = 5;
const body = document.body;
export const base = new URL(body.dataset.base || "./", location.href);

const isFromProxy = (response) => !response.ok && !response.headers.get("Content-Type")?.includes("json");
const proxyProblem = ({ status }) => ({
  detail: status === 413 ? "a proxy rejected the request as too large: raise its limit, such as client_max_body_size in nginx" : `the console or its proxy responded with status ${status}`,
});

/**
 * Sends a request to the console's API; a file is sent unchanged. If it is rejected, throws an Error with `status` and `problem`.
 * Pass `parseJson` as `parse` where 64-bit integers must be exact, and as `version` that of the state which the user saw.
 */
export async function api(method, path, content, { parse = JSON.parse, version = null, isRetry = false } = {}) {
  const headers = { "X-CSRF-Token": body.dataset.csrf };
  if (version !== null) headers["If-Match"] = `"${version}"`;
  const isRaw = content === undefined || content instanceof Blob;
  if (!isRaw) headers["Content-Type"] = "application/json";
  const text = isRaw ? content : toJson(content);
  let response;
  try {
    response = await fetch(new URL(`api/v1/${path}`, base), { method, headers, body: text });
  } catch {
    throw Object.assign(new Error("the console is not responding"), { status: 0, problem: {} });
  }
  const parsed = response.status === 204 ? null : isFromProxy(response) ? proxyProblem(response) : parse(await response.text());
  if (!isRetry && (response.status === 401 || parsed?.field === "X-CSRF-Token")) {
    await renew();
    return api(method, path, content, { parse, version, isRetry: true });
  }
  if (!response.ok) throw Object.assign(new Error(parsed.detail || parsed.title), { status: response.status, problem: parsed });
  return parsed;
}

// The server renders <time data-ms> in the plant's time zone. Reformat it if the user chose another zone.

export function formatTimes(root = document) {
  if (zoneChoice() === "plant") return;
  for (const time of root.querySelectorAll("time[data-ms]")) time.textContent = timeText(Number(time.dataset.ms));
}

/** Stores the value of a select element in localStorage, and calls `change(value)` when it changes. */
function persistChoice(select, name, change) {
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

persistChoice(document.getElementById("zone"), "zone", () => location.reload());
persistChoice(document.getElementById("theme"), "theme", useTheme);
formatTimes();

// On narrow screens a button opens the menu.
const menuButton = document.getElementById("menu-button");
function showMenu(isOpen) {
  menuButton.setAttribute("aria-expanded", String(isOpen));
  body.classList.toggle("menu-open", isOpen);
}
menuButton?.addEventListener("click", () => showMenu(!body.classList.contains("menu-open")));
addEventListener("keydown", ({ key }) => {
  if (key !== "Escape" || !body.classList.contains("menu-open")) return;
  showMenu(false);
  menuButton.focus();
});

if (document.getElementById("clock")) {
  start();
  // Sections with hx-trigger="refresh from:body" reload periodically while the page is live.
  let count = 0;
  onLive(() => {
    count += 1;
    if (count % REFRESH_S === 0 && isLive() && !document.querySelector("dialog[open]")) htmx.trigger(body, "refresh");
  });
  // Preserves the keyboard focus across a refresh. It never moves to another [data-row], where a key would act on the wrong item.
  let focused = null; // { row, index }
  const rowOf = (control) => control.closest("[data-row]")?.dataset.row;
  const controls = (section, row) => [...section.querySelectorAll("a, button, input")].filter((control) => rowOf(control) === row);
  body.addEventListener("htmx:beforeSwap", ({ detail }) => {
    const row = rowOf(document.activeElement);
    const index = controls(detail.target, row).indexOf(document.activeElement);
    if (detail.target.contains(document.activeElement)) focused = { id: detail.target.id, row, index };
  });
  body.addEventListener("htmx:afterSettle", ({ target }) => {
    if (focused?.id === target.id) {
      const control = controls(target, focused.row)[focused.index] ?? Object.assign(target, { tabIndex: -1 });
      if (document.activeElement === body) control.focus({ preventScroll: true });
      focused = null;
    }
    findWidgets();
    formatTimes();
  });
}
