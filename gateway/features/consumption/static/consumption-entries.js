// The forms that add and withdraw an entry of a meter.

import { api } from "./console.js";

const [adding, withdrawing] = ["entry-dialog", "withdraw-dialog"].map((id) => document.getElementById(id));
const form = adding?.querySelector("form");

/** Shows the fields of the chosen kind. An entry with a reading is for one meter. */
function showFields() {
  const { kind, tag } = form.elements;
  for (const part of form.querySelectorAll("[data-kinds]")) {
    part.hidden = !part.dataset.kinds.split(" ").includes(kind.value);
    for (const input of part.querySelectorAll("input")) input.disabled = part.hidden;
  }
  for (const option of tag.querySelectorAll("[data-several]")) option.disabled = !form.elements.reading.disabled;
  if (tag.selectedOptions[0].disabled) tag.value = "";
  const { unit } = tag.selectedOptions[0].dataset;
  for (const text of form.querySelectorAll("[data-unit-text]")) text.textContent = unit ? ` in ${unit}` : "";
}

function newEntry() {
  const entry = {};
  for (const [name, value] of new FormData(form)) {
    if (value) entry[name] = form.elements[name].type === "number" ? Number(value) : value;
  }
  return { ...entry, tag: entry.tag.split(" ") };
}

function onSubmit(dialog, send) {
  const problem = dialog.querySelector("[role=alert]");
  dialog.addEventListener("close", () => (problem.hidden = true));
  dialog.querySelector("[data-cancel]").addEventListener("click", () => dialog.close());
  dialog.addEventListener("submit", async (event) => {
    event.preventDefault();
    try {
      await send();
      location.reload();
    } catch (error) {
      Object.assign(problem, { hidden: false, textContent: error.message });
    }
  });
}

if (form) {
  showFields();
  form.addEventListener("change", showFields);
  onSubmit(adding, () => api("POST", "consumption/entries", newEntry()));
  onSubmit(withdrawing, () => api("DELETE", `consumption/entries/${withdrawing.dataset.entry}`));
  document.addEventListener("click", ({ target }) => {
    if (target.id === "add-entry") adding.showModal();
    if (!target.dataset.withdraw) return;
    withdrawing.dataset.entry = target.dataset.withdraw;
    document.getElementById("withdraw-text").textContent = target.dataset.text;
    withdrawing.showModal();
  });
}
