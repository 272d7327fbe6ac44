// The Trends page. The selected tags and time range are stored in the URL.

import { api, base, onLive, timeText } from "./console.js";
import "./history-notice.js";
import { localTimeText, parseLocalTime, zoneName } from "./texts.js";
import { extentOf, findNewest } from "./trend-data.js";
import { showViews } from "./trend-views.js";
import { Trend } from "./trend.js";

const SPAN_MS = 3600000;
const address = new URL(location.href);
const rows = () => [...document.querySelectorAll("#legend tr[data-name]")];
const names = () => rows().map((row) => row.dataset.name);
const byId = (id) => document.getElementById(id);

/** Reloads the page with these tags and the same time range. */
function reloadWithTags(tags) {
  address.searchParams.delete("tag");
  for (const name of tags) address.searchParams.append("tag", name);
  location.replace(address);
}

/** Returns a parameter of the URL if it is a duration or a time that a Date can hold, otherwise null. */
function timeParameter(name) {
  const ms = Number(address.searchParams.get(name));
  return ms >= 1000 && ms < 1e13 ? ms : null;
}

// The time range

const picker = byId("picker");
const spanButtons = [...document.querySelectorAll("[data-span]")];
const shown = new Map(); // field of the picker → the time that it shows, which is unambiguous also when the clocks go back

function moved(trend) {
  address.searchParams.set("span", Math.round(trend.span));
  if (trend.end === null) address.searchParams.delete("to");
  else address.searchParams.set("to", Math.round(trend.end));
  history.replaceState(null, "", address);
  byId("range-note").textContent = "";
  picker.reset();
  showRange(trend);
  fillPicker(trend);
}

function showRange(trend) {
  const [begin, end] = trend.range;
  byId("live").setAttribute("aria-pressed", trend.end === null);
  for (const button of spanButtons) button.setAttribute("aria-pressed", Number(button.dataset.span) === Math.round(trend.span));
  const csv = new URL("api/v1/history.csv", base);
  for (const name of names()) csv.searchParams.append("tag", name);
  csv.searchParams.set("from", new Date(Math.max(0, begin)).toISOString());
  csv.searchParams.set("to", trend.end === null ? "now" : new Date(end).toISOString());
  csv.searchParams.set("initial", "true");
  byId("csv").setAttribute("href", csv);
}

function fillPicker(trend) {
  [picker.elements.from, picker.elements.to].forEach((field, index) => {
    shown.set(field, trend.range[index]);
    field.defaultValue = localTimeText(trend.range[index]);
  });
}

const isEdited = (field) => Date.parse(`${field.value}Z`) !== Date.parse(`${field.defaultValue}Z`);

function showPicked(trend) {
  const fields = [picker.elements.from, picker.elements.to];
  const [begin, end] = fields.map((field) => (isEdited(field) ? parseLocalTime(field.value) : shown.get(field)));
  let problem = "";
  if (Number.isNaN(begin + end)) problem = `That time does not exist in ${zoneName()}, because the clocks go forward.`;
  else if (begin >= end) problem = "The start must be before the end.";
  else if (begin >= trend.now) problem = "The start is in the future.";
  else if (trend.end === null && !isEdited(fields[1])) trend.show(trend.now - begin, null);
  else trend.show(Math.min(end, trend.now) - begin, end);
  byId("range-note").textContent = problem;
}

/** If the last hour has no values, moves to the newest ones that the history has. */
async function showNewest(trend) {
  const request = trend.loading;
  const newest = await findNewest(names(), trend.range[0]);
  if (newest === null || request !== trend.loading) return;
  trend.show(SPAN_MS, newest + SPAN_MS / 20);
  byId("range-note").textContent = `The last hour has no good values. The newest are from ${timeText(newest)}.`;
}

function startChart() {
  const [span, end] = ["span", "to"].map(timeParameter);
  const fitsData = span === null && end === null;
  const height = Math.max(280, Math.min(520, innerHeight - 360));
  const trend = new Trend(byId("trend"), { legend: rows, span: span ?? SPAN_MS, end, moved, fitsData, height });
  rows().forEach((row, index) => row.querySelector(".key").style.setProperty("background", `var(--line-${index + 1})`));
  const update = () => {
    showRange(trend);
    if (!picker.contains(document.activeElement) && ![...shown.keys()].some(isEdited)) fillPicker(trend);
  };
  update();
  onLive(update);
  trend.load()
    .then(() => {
      update();
      return fitsData && !byId("csv").hidden && trend.data && !extentOf(trend.data) && !address.searchParams.has("span") && showNewest(trend);
    })
    .catch((error) => { byId("range-note").textContent = `Cannot search for older values: ${error.message}`; });

  for (const button of spanButtons) button.addEventListener("click", () => trend.show(Number(button.dataset.span), trend.end));
  const actions = { back: () => trend.pan(-0.5), on: () => trend.pan(0.5), out: () => trend.zoom(2), in: () => trend.zoom(0.5), live: () => trend.show(trend.span, null) };
  for (const [id, act] of Object.entries(actions)) byId(id).addEventListener("click", act);
  byId("zone-name").textContent = zoneName();
  picker.addEventListener("submit", (event) => {
    event.preventDefault();
    showPicked(trend);
  });
  byId("legend").addEventListener("click", ({ target }) => {
    if (target.matches(".remove")) reloadWithTags(names().filter((name) => name !== target.closest("tr").dataset.name));
  });
  return trend;
}

const trend = rows().length ? startChart() : null;
showViews(() => ({ tags: names(), span_ms: Math.round(trend.requestedSpan), end_ms: trend.end && Math.round(trend.end) }), address);

// Adding a tag

const form = byId("add");
if (form) {
  const field = form.elements.find;
  const problem = byId("add-problem");
  let debounceTimer;

  const find = async () => (await api("GET", `tags?${new URLSearchParams({ find: field.value, limit: 20 })}`)).tags.map((tag) => tag.name);
  const showError = (error) => { problem.textContent = `Cannot search the tags: ${error.message}`; };
  const suggest = () => find().then(
    (matches) => byId("names").replaceChildren(...matches.map((name) => Object.assign(document.createElement("option"), { value: name }))), showError);

  field.addEventListener("focus", suggest, { once: true });
  field.addEventListener("input", () => {
    clearTimeout(debounceTimer);
    debounceTimer = setTimeout(suggest, 200);
  });
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    find().then((matches) => {
      const isPast = !matches.length && /^[^\s/*]+\/[^\s/*]+$/.test(field.value); // a removed tag may have a history
      const name = isPast || matches.includes(field.value) ? field.value : matches.length === 1 ? matches[0] : undefined;
      if (name === undefined) problem.textContent = matches.length ? "Several tags match. Choose one from the list." : "No matching tags.";
      else {
        field.value = "";
        reloadWithTags([...names(), name]);
      }
    }, showError);
  });
}
