// The document list. Search terms are sent in the request body, so they appear in no URL, log or browser history.

import "./forms.js";
import { api, base, timeText } from "./console.js";
import { element } from "./elements.js";

const UNITS = ["B", "kB", "MB", "GB"];
const form = document.getElementById("filter");
const outcomeLabels = Object.fromEntries([...form.elements.outcome.options].map(({ value, text }) => [value, text]));
const rows = document.querySelector("#found tbody");
const older = document.getElementById("older");
const none = document.getElementById("none");
const errorNotice = document.getElementById("fault");
let next = null;
let latestRequest = 0; // number of the latest request; responses to earlier requests are ignored

function size(bytes) {
  const unit = Math.min(3, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return `${(bytes / 1000 ** unit).toFixed(unit && 1)} ${UNITS[unit]}`;
}

function row(entry) {
  const outcomes = Object.entries(entry.outcomes).map(([name, { state, reason, is_edited: isEdited }]) => element("span", { className: state },
    `${name}: ${outcomeLabels[state]}${isEdited ? " with edit" : ""}`, reason ? element("small", {}, reason) : null));
  return element("tr", {},
    element("td", {}, timeText(Date.parse(entry.received))),
    element("th", { scope: "row" }, element("a", { href: new URL(`documents/${entry.id}`, base).href }, entry.label || entry.type),
      element("small", {}, `${entry.type}, ${size(entry.size_bytes)}`)),
    element("td", { "data-label": "from" }, entry.source),
    element("td", {}, outcomes.length ? outcomes : element("span", { className: "soft" }, "stored only: no route matched")));
}

function searchFilter() {
  const { outcome, source, for: to, from, find, place, text } = Object.fromEntries(new FormData(form));
  const filter = { outcome, for: to, from, find, source: source ? [source] : [] };
  if (place?.trim() && text?.trim()) filter.where = { [place.trim()]: text.trim() };
  return filter;
}

async function load(before = "") {
  latestRequest += 1;
  const number = latestRequest;
  const isFiltered = [...new FormData(form).values()].some((value) => value.trim());
  try {
    const response = await api("POST", "documents/search", { ...searchFilter(), before });
    if (number !== latestRequest) return;
    const newRows = response.documents.map(row);
    if (before) rows.append(...newRows);
    else rows.replaceChildren(...newRows);
    next = response.next;
    older.hidden = !next;
    none.hidden = rows.childElementCount > 0;
    none.textContent = isFiltered ? "No document matches this search." : "No documents received yet.";
    rows.parentElement.hidden = !none.hidden;
    errorNotice.hidden = true;
  } catch (error) {
    if (number !== latestRequest) return;
    errorNotice.textContent = error.message;
    errorNotice.hidden = false;
  }
}

form.addEventListener("submit", (event) => { event.preventDefault(); load(); });
for (const choice of form.querySelectorAll("select")) choice.addEventListener("change", () => load());
older.addEventListener("click", () => load(next));
// A search in document content is audited, so it is not refreshed automatically. Neither is a list of more than 50 rows.
document.body.addEventListener("refresh", () => {
  if (!searchFilter().where && rows.childElementCount <= 50 && !rows.contains(document.activeElement)) load();
});
load();
