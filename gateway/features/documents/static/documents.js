// The list of documents. What people search for goes in the body of a request: it is in no address, log or history.

import "./forms.js";
import { api, base, timeText } from "./console.js";
import { element } from "./elements.js";

const UNITS = ["B", "kB", "MB", "GB"];
const form = document.getElementById("filter");
const words = Object.fromEntries([...form.elements.outcome.options].map(({ value, text }) => [value, text]));
const rows = document.querySelector("#found tbody");
const older = document.getElementById("older");
const none = document.getElementById("none");
const fault = document.getElementById("fault");
let next = null;
let asked = 0; // the number of the newest request: answers to others come too late

function size(bytes) {
  const unit = Math.min(3, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return `${(bytes / 1000 ** unit).toFixed(unit && 1)} ${UNITS[unit]}`;
}

function row(one) {
  const outcomes = Object.entries(one.outcomes).map(([name, { state, reason }]) => element("span", { className: state },
    `${name}: ${words[state]}`, reason ? element("small", {}, reason) : null));
  return element("tr", {},
    element("td", {}, timeText(Date.parse(one.received))),
    element("th", { scope: "row" }, element("a", { href: new URL(`documents/${one.id}`, base).href }, one.label || one.type),
      element("small", {}, `${one.type}, ${size(one.size_bytes)}`)),
    element("td", { "data-label": "from" }, one.source),
    element("td", {}, outcomes.length ? outcomes : element("span", { className: "soft" }, "kept only: no route takes it")));
}

function wanted() {
  const { outcome, source, for: to, from, find, place, text } = Object.fromEntries(new FormData(form));
  const filter = { outcome, for: to, from, find, source: source ? [source] : [] };
  if (place?.trim() && text?.trim()) filter.where = { [place.trim()]: text.trim() };
  return filter;
}

async function load(before = "") {
  asked += 1;
  const number = asked;
  const isFiltered = [...new FormData(form).values()].some((value) => value.trim());
  try {
    const found = await api("POST", "documents/search", { ...wanted(), before });
    if (number !== asked) return;
    const made = found.documents.map(row);
    if (before) rows.append(...made);
    else rows.replaceChildren(...made);
    next = found.next;
    older.hidden = !next;
    none.hidden = rows.childElementCount > 0;
    none.textContent = isFiltered ? "No document matches this search." : "No document has come in yet.";
    rows.parentElement.hidden = !none.hidden;
    fault.hidden = true;
  } catch (error) {
    if (number !== asked) return;
    fault.textContent = error.message;
    fault.hidden = false;
  }
}

form.addEventListener("submit", (event) => { event.preventDefault(); load(); });
for (const choice of form.querySelectorAll("select")) choice.addEventListener("change", () => load());
older.addEventListener("click", () => load(next));
// A search in documents is a look at them, which the audit has: it is not repeated by itself. Nor are longer lists.
document.body.addEventListener("refresh", () => {
  if (!wanted().where && rows.childElementCount <= 50 && !rows.contains(document.activeElement)) load();
});
load();
