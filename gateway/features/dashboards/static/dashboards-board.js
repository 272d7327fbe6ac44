// Keeps the open dashboard current: it fetches the page again and applies the differences.
// Tiles that have not changed stay in place, so charts, the keyboard focus and open dialogs are not disturbed.

import { base } from "./console.js";
import { fillGrid } from "./dashboards-layout.js";
import { startTile } from "./dashboards-tiles.js";
import { findWidgets, isLive, onLive } from "./live.js";

const REFRESH_MS = 5000;
const TIMEOUT_MS = 10000;
const SILENT_MS = 4000; // without a first live message after this long, the tiles are marked as not live

export const board = document.getElementById("dashboard");
export const grid = document.getElementById("tiles");
const problem = document.getElementById("refresh-problem");
const started = new Map(); // tile → the result of startTile
const markup = new WeakMap(); // refreshed part → its HTML as the server sent it
let queue = Promise.resolve();
let pending = 0;

/** Returns the path of a dashboard, below both the console's root and its API. */
export const pathOf = (name = board.dataset.dashboard) => `dashboards/${encodeURIComponent(name)}`;

/** Runs `work` after earlier refreshes and changes have finished, so that an old page never replaces a newer one. */
export function inTurn(work) {
  pending += 1;
  const result = queue.then(work).finally(() => { pending -= 1; });
  queue = result.catch(() => {}); // the caller handles the error
  return result;
}

/** Fetches the page and applies it. A failure is shown on the page. Call it through `inTurn`. */
export async function refresh({ isForced = false } = {}) {
  try {
    const address = new URL(pathOf() + location.search, base);
    const response = await fetch(address, { headers: { "HX-Request": "true" }, signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (!response.ok) throw new Error(`status ${response.status}`);
    apply(new DOMParser().parseFromString(await response.text(), "text/html"), isForced);
    problem.hidden = true;
  } catch (error) {
    problem.textContent = `Alarms and widgets may be out of date: the page cannot be refreshed (${error.message}). Retrying …`;
    problem.hidden = false;
  }
  board.classList.toggle("outdated", !problem.hidden);
}

function apply(page, isForced) {
  const source = page.getElementById("dashboard");
  const isBusy = Boolean(document.querySelector("dialog[open], .widget.dragged"));
  const { dataset } = document.body;
  const isNewSoftware = page.body.dataset.static !== dataset.static;
  const hasOtherNumbers = page.body.dataset.catalogue !== dataset.catalogue;
  if ((isNewSoftware || hasOtherNumbers) && !isBusy) {
    location.reload();
    return;
  }
  const current = new Map([...grid.children].map((tile) => [tile.dataset.key, tile]));
  const fresh = [...source.querySelector("#tiles").children];
  for (const tile of fresh) if (current.has(tile.dataset.key)) copyAlarms(tile, current.get(tile.dataset.key));
  if (!hasOtherNumbers && (isForced || !isBusy)) {
    copyHeading(page, source);
    arrange(fresh.map((tile) => {
      const kept = current.get(tile.dataset.key);
      if (kept) Object.assign(kept.dataset, tile.dataset);
      return kept ?? tile;
    }));
  }
  updateTiles();
}

function copyAlarms(source, tile) {
  Object.assign(tile.dataset, { alarm: source.dataset.alarm, active: source.dataset.active });
  copyContent(source.querySelector("[data-refreshed]"), tile.querySelector("[data-refreshed]"));
}

function copyContent(source, target) {
  if (!source || (markup.get(target) ?? target.innerHTML) === source.innerHTML) return;
  markup.set(target, source.innerHTML);
  target.replaceChildren(...source.childNodes);
}

function copyHeading(page, source) {
  Object.assign(board.dataset, source.dataset);
  document.title = page.title;
  for (const selector of ["h1", "#dashboard-notice"]) copyContent(source.querySelector(selector), board.querySelector(selector));
  const address = new URL(pathOf() + location.search, base);
  if (address.pathname !== location.pathname) history.replaceState(null, "", address);
  document.getElementById("export-dashboard")?.setAttribute("href", new URL(`api/v1/${pathOf()}/file`, base));
}

/** Makes `tiles` the content of the grid, and starts and stops tiles accordingly. */
function arrange(tiles) {
  const focused = document.activeElement;
  for (const [tile, { stop }] of started) {
    if (tiles.includes(tile)) continue;
    stop();
    tile.remove();
    started.delete(tile);
  }
  tiles.forEach((tile, index) => {
    if (grid.children[index] !== tile) grid.insertBefore(tile, grid.children[index] ?? null);
  });
  if (focused?.isConnected && focused !== document.activeElement) focused.focus();
  layOut();
  const added = tiles.filter((tile) => !started.has(tile));
  findWidgets();
  for (const tile of added) started.set(tile, startTile(tile));
  if (added.length) grid.dispatchEvent(new CustomEvent("tiles-added", { detail: added }));
}

/** Fills the grid and sets --rows, with which a wall display scales its type so that all rows fit the screen. */
function layOut() {
  fillGrid(grid);
  const rows = grid.children.length ? getComputedStyle(grid).gridTemplateRows.split(" ").length : 1;
  document.documentElement.style.setProperty("--rows", rows);
}

export function updateTiles() {
  for (const { update } of started.values()) update();
}

/** Starts the tiles and the periodic refresh. A change in the alarm counts causes an immediate one. */
export function start() {
  const refreshIfIdle = () => {
    if (!pending && !document.hidden && isLive()) inTurn(refresh);
  };
  const silence = setTimeout(() => board.classList.add("not-live"), SILENT_MS);
  let alarmCounts;
  onLive((message) => {
    clearTimeout(silence);
    board.classList.remove("not-live");
    updateTiles();
    const counts = message.gone ? "gone" : String(message.a);
    alarmCounts ??= counts;
    if (counts === alarmCounts || pending) return;
    alarmCounts = counts;
    refreshIfIdle();
  });
  setInterval(refreshIfIdle, REFRESH_MS);
  document.addEventListener("visibilitychange", refreshIfIdle);
  addEventListener("resize", () => {
    layOut();
    updateTiles();
  });
  arrange([...grid.children]);
  updateTiles();
}
