// The document list. Search terms are sent in the request body, so they appear in no URL, log or browser history.

import "./forms.js";
import "./resend-preview.js";
import { api, base, timeText } from "./console.js";
import { element } from "./elements.js";
import { rejectedMessages } from "./rejected-messages.js";

const UNITS = ["B", "kB", "MB", "GB"];
const form = document.getElementById("filter");
const outcomeLabels = Object.fromEntries([...form.elements.outcome.options].map(({ value, text }) => [value, text]));
const rows = document.querySelector("#found tbody");
const older = document.getElementById("older");
const none = document.getElementById("none");
const errorNotice = document.getElementById("fault");
const unsearched = document.getElementById("unsearched");
let next = null;
let shownFilter = {};
let latestRequest = 0; // number of the latest request; responses to earlier requests are ignored

function size(bytes) {
  const unit = Math.min(3, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return `${(bytes / 1000 ** unit).toFixed(unit && 1)} ${UNITS[unit]}`;
}

function studyOutcomes({ outcomes }) {
  return Object.entries(outcomes).flatMap(([name, counts]) => Object.entries(counts)
    .map(([state, count]) => element("span", { className: state }, `${name}: ${count} ${outcomeLabels[state]}`)));
}

const link = (path, text) => element("a", { href: new URL(`documents/${path}`, base).href }, text);

const studyTitle = (entry, study) => [
  link(`${entry.id}#whole-study`, `Study of ${study.images} ${study.images === 1 ? "image" : "images"}: ${entry.label}`),
  element("small", {}, `${entry.type}, ${size(study.size_bytes)}${study.copies ? `, corrected copies: ${study.copies}` : ""}`)];

const documentTitle = (entry) => [
  link(entry.id, entry.label || entry.type),
  element("small", {}, `${entry.type}, ${size(entry.size_bytes)}${entry.corrects ? ", corrected copy" : ""}`),
  entry.copies?.length ? element("small", {}, element("strong", {}, "has a corrected copy")) : null];

function row(entry, study, patients = []) {
  const outcomes = study ? studyOutcomes(study) : Object.entries(entry.outcomes).map(([name, { state, reason, is_edited: isEdited }]) => element("span", { className: state },
    `${name}: ${outcomeLabels[state]}${isEdited ? " with edit" : ""}`, reason ? element("small", {}, reason) : null));
  return element("tr", {},
    element("td", {}, timeText(Date.parse(entry.received))),
    element("th", { scope: "row" }, ...(study ? studyTitle(entry, study) : documentTitle(entry)),
      patients.map((patient) => element("small", { className: "patient" }, patient))),
    element("td", { "data-label": "from" }, entry.source),
    element("td", {}, outcomes.length ? outcomes : element("span", { className: "soft" }, "stored only: no route matched")));
}

function searchFilter() {
  const { outcome, type, images, source, for: to, from, find, patient = "", place = "", text = "" } = Object.fromEntries(new FormData(form));
  const filter = { outcome, for: to, from, find, source: source ? [source] : [], type: type ? [type] : [] };
  if (!place.trim() !== !text.trim()) throw new Error("Enter both a field, such as PID-3, and its value. To find a patient, use the search box.");
  if (place.trim()) filter.where = { [place.trim()]: text.trim() };
  if (patient.trim()) Object.assign(filter, { text: patient.trim(), studies: !images });
  return filter;
}

/** Empties the list, so that earlier rows are not mistaken for matches. */
function clear(status = "") {
  rows.replaceChildren();
  for (const node of [rows.parentElement, older, unsearched, errorNotice]) node.hidden = true;
  none.textContent = status;
  none.hidden = !status;
}

async function load(before = "") {
  latestRequest += 1;
  const number = latestRequest;
  const isFiltered = [...new FormData(form).values()].some((value) => value.trim());
  try {
    if (!before) shownFilter = searchFilter();
    const filter = { ...shownFilter, before };
    if (!before && (filter.text || filter.where)) clear("Searching…");
    let response;
    do {
      if (response && !before) clear(`Updating the index: ${response.indexing} documents so far…`);
      response = await api("POST", filter.text ? "documents/find" : "documents/search", filter);
      if (number !== latestRequest) return;
    } while (Number.isInteger(response.indexing));
    unsearched.textContent = `Unreadable documents that were not searched: ${response.unreadable}.`;
    unsearched.hidden = !response.unreadable;
    const newRows = response.documents.map((entry) => row(entry, response.studies?.[entry.id], response.patients?.[entry.id]));
    if (Object.keys(response.studies ?? {}).length) form.elements.images.parentElement.hidden = false;
    if (before) rows.append(...newRows);
    else rows.replaceChildren(...newRows);
    next = response.next;
    older.hidden = !next;
    none.hidden = rows.childElementCount > 0;
    none.textContent = isFiltered ? "No document matches this search." : "No documents received yet.";
    if (document.querySelector("#filter [name=find]")?.value) none.append(" Finding a patient needs the permission to read documents.");
    if (filter.where) none.append(" A field is compared exactly, and in its first repetition. To find a patient, use the search box.");
    rows.parentElement.hidden = !none.hidden;
    errorNotice.hidden = true;
  } catch (error) {
    if (number !== latestRequest) return;
    if (!before && isFiltered) clear();
    errorNotice.textContent = error.message;
    errorNotice.hidden = false;
  }
}

form.addEventListener("submit", (event) => { event.preventDefault(); load(); });
for (const choice of form.querySelectorAll("select, [name=images]")) choice.addEventListener("change", () => load());
older.addEventListener("click", () => load(next));
// A search in document content is audited, so it is not refreshed automatically. Neither is a list of more than 50 rows.
document.body.addEventListener("refresh", () => {
  const isAudited = ["patient", "place", "text"].some((name) => form.elements[name]?.value.trim());
  if (!isAudited && rows.childElementCount <= 50 && !rows.contains(document.activeElement)) load();
});
document.getElementById("rejected")?.addEventListener("click", async () => {
  const nodes = await api("GET", "documents/rejected")
    .then(rejectedMessages, (error) => [element("p", { className: "notice bad" }, error.message)]);
  document.getElementById("shown").replaceChildren(...nodes);
});
addEventListener("pagehide", () => { for (const node of document.querySelectorAll("#found .patient, .rejected")) node.remove(); });
load();
