// The forms that assign flats, and that add, import and withdraw the entries of meters.

import { api } from "./console.js";
import { element } from "./elements.js";

const [adding, importing, assigning, withdrawing] = ["entry", "import", "flats", "withdraw"].map((id) => document.getElementById(`${id}-dialog`));
const form = adding?.querySelector("form");
let requests = 0;

/** Shows the fields of the chosen kind. An entry with a reading is for one meter. */
function showFields({ target } = {}) {
  const { kind, tag, unit, reading } = form.elements;
  for (const part of form.querySelectorAll("[data-kinds]")) {
    part.hidden = !part.dataset.kinds.split(" ").includes(kind.value);
    for (const control of part.querySelectorAll("input, select, option")) control.disabled = part.hidden;
  }
  if (tag.selectedOptions[0].disabled) tag.value = "";
  const { units = "", ratio = "1" } = tag.selectedOptions[0].dataset;
  if (target !== unit && unit.dataset.units !== units) {
    unit.replaceChildren(...[...new Set(units.split("|"))].map((text) => new Option(text)));
    unit.dataset.units = units;
  }
  form.querySelector("[data-ratio-text]").textContent = Number(ratio) === 1 ? "" : `Multiply the display by the CT ratio of ${ratio}.`;
  if ([kind, tag, form.elements.day].includes(target)) showReadings(!reading.disabled && tag.value, units.split("|")[0]);
}

/** Lists the known readings around the day. For a replacement, it proposes the day of the last jump. */
async function showReadings(tag, unit) {
  const { kind, day } = form.elements;
  const [list, number] = [document.getElementById("nearby"), ++requests];
  list.replaceChildren();
  if (!tag || !(day.value || kind.value === "replaced") || (day.value && !day.validity.valid)) return;
  const nearby = await api("GET", `consumption/readings?${new URLSearchParams({ tag, day: day.value })}`).catch((error) => ({ error }));
  if (number !== requests) return;
  if (nearby.error) return list.append(element("li", {}, `The readings are not available: ${nearby.error.message}`));
  day.value ||= nearby.day;
  for (const [time, value] of nearby.readings) list.append(element("li", {}, `Reading on ${time.slice(0, 10)} at ${time.slice(11, 16)}: ${Number(value.toFixed(3))} ${unit}`));
}

function newEntry() {
  const entry = {};
  for (const [name, value] of new FormData(form)) {
    if (value) entry[name] = name === "confirm" || (form.elements[name].type === "number" ? Number(value) : value);
  }
  const { flat } = form.elements.tag.selectedOptions[0].dataset;
  return flat ? { ...entry, tag: [], flat } : { ...entry, tag: entry.tag.split(" ") };
}

async function importFile({ file, confirm }) {
  const bytes = new Uint8Array(await file.files[0].arrayBuffer());
  const content = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  await api("POST", "consumption/entries/import", { content, confirm: confirm.checked });
}

async function assignFlats(inputs) {
  const changed = [...inputs].filter((input) => input.dataset.device && input.value !== input.defaultValue);
  const { edit } = await import("./draft.js");
  await edit(changed.map(({ value, dataset }) => ({ op: "set", path: ["devices", dataset.device, "flat"], value: value.trim() })));
}

/** Sends a dialog's form. The confirmation is offered only after a rejection, and only for that input. */
function onSubmit(dialog, send) {
  const [problem, confirmation] = ["[role=alert]", "[data-confirm]"].map((selector) => dialog.querySelector(selector));
  const reset = ({ target }) => {
    if (target.name === "confirm") return;
    problem.hidden = true;
    if (confirmation) [confirmation.hidden, confirmation.control.checked] = [true, false];
  };
  for (const name of ["close", "input"]) dialog.addEventListener(name, reset);
  dialog.querySelector("[data-cancel]").addEventListener("click", () => dialog.close());
  dialog.addEventListener("submit", async (event) => {
    event.preventDefault();
    try {
      await send(event.target.elements);
      location.reload();
    } catch (error) {
      Object.assign(problem, { hidden: false, textContent: error.message });
      if (confirmation) confirmation.hidden = error.problem?.field !== "confirm";
    }
  });
}

if (form) {
  showFields();
  form.addEventListener("change", showFields);
  onSubmit(adding, () => api("POST", "consumption/entries", newEntry()));
  onSubmit(importing, importFile);
  onSubmit(assigning, assignFlats);
  onSubmit(withdrawing, () => api("DELETE", `consumption/entries/${withdrawing.dataset.entry}`));
  document.addEventListener("click", ({ target }) => {
    if (target.dataset.opens) document.getElementById(target.dataset.opens).showModal();
    if (!target.dataset.withdraw) return;
    withdrawing.dataset.entry = target.dataset.withdraw;
    document.getElementById("withdraw-text").textContent = target.dataset.text;
    withdrawing.showModal();
  });
}
