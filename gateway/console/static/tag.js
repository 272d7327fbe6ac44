// The tag page: its trend, and dialogs to write, substitute, block or inhibit the tag.

import { api, onLive, valueAt } from "./console.js";
import { element } from "./elements.js";
import "./history-notice.js";
import { Trend } from "./trend.js";
import htmx from "./vendor/htmx.js";
import { attachWriteDialog } from "./write-dialog.js";

const tag = document.getElementById("now");
const path = tag.dataset.name.split("/").map(encodeURIComponent).join("/");

const chart = document.getElementById("trend");
if (chart) {
  // A panel marks a limit with data-limit and data-label, and with data-raised while the value is beyond it.
  const limits = () => [...document.querySelectorAll("#status [data-limit]")].map(({ dataset }) => (
    { tag: tag.dataset.name, value: Number(dataset.limit), label: dataset.label, isRaised: "raised" in dataset }));
  const height = tag.dataset.type === "bool" || tag.dataset.labels ? 90 : 240;
  new Trend(chart, { legend: () => [tag], span: 3600000, height, isFixed: true, fitsData: true, limits }).load();
}

// "Why is this bad?" follows the live quality, without waiting for the periodic refresh.
let shownQuality;
onLive(() => {
  const quality = valueAt(tag)?.quality;
  if (shownQuality !== undefined && quality !== shownQuality) htmx.trigger(document.body, "quality-changed");
  shownQuality = quality;
});

for (const button of document.querySelectorAll("[data-opens]")) {
  button.addEventListener("click", () => {
    const dialog = document.getElementById(button.dataset.opens);
    dialog.querySelector("form").reset();
    dialog.dispatchEvent(new Event("opened"));
    dialog.showModal();
  });
}
for (const button of document.querySelectorAll("dialog .close")) button.addEventListener("click", () => button.closest("dialog").close());

// Writing

const writeDialog = document.getElementById("write");
if (writeDialog) attachWriteDialog(writeDialog, tag);

// Substituting, blocking, inhibiting

const shownOverrides = () => ({ version: document.getElementById("overrides-version").value });

const holdDialog = document.getElementById("hold");
if (holdDialog) {
  const form = holdDialog.querySelector("form");
  const problem = holdDialog.querySelector(".problem");
  const value = form.querySelector("[name=value]");
  const updateForm = () => {
    const isSubstituted = new FormData(form).get("do") === "substitute";
    value.closest("label").hidden = !isSubstituted;
    value.required = isSubstituted;
  };
  let shown; // the version of the overrides that the dialog lists
  const listOverrides = () => {
    shown = shownOverrides();
    holdDialog.querySelector(".in-force").replaceChildren(...[...document.querySelectorAll("#people .override")].map((override) => (
      element("p", { className: "notice uncertain" }, element("span", {}, "Apply may replace this: ", ...override.cloneNode(true).childNodes)))));
  };
  document.body.addEventListener("htmx:afterSettle", () => holdDialog.open && shown.version !== shownOverrides().version && listOverrides());
  holdDialog.addEventListener("close", () => holdDialog.querySelector(".in-force").replaceChildren());
  holdDialog.addEventListener("opened", () => {
    problem.hidden = true;
    listOverrides();
    updateForm();
  });
  form.addEventListener("input", updateForm);
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const request = Object.fromEntries([...new FormData(form)].filter(([name, text]) => text !== "" && (name !== "value" || !value.closest("label").hidden)));
    try {
      const { interventions } = await api("PUT", `interventions/${path}`, request, shown);
      const reason = interventions.find((override) => override.unconfirmed)?.unconfirmed;
      problem.hidden = !reason;
      if (reason) problem.textContent = `Set on this gateway, but not confirmed: ${reason}.`;
      else holdDialog.close();
    } catch (error) {
      problem.hidden = false;
      problem.textContent = error.message;
    }
    htmx.trigger(document.body, "changed");
  });
}

document.body.addEventListener("click", async ({ target }) => {
  if (!target.matches("button.release")) return;
  target.disabled = true;
  const problem = document.getElementById("release-problem");
  problem.hidden = true;
  try {
    await api("DELETE", `interventions/${path}`, undefined, shownOverrides());
  } catch (error) {
    problem.hidden = false;
    problem.textContent = error.message;
  } finally {
    htmx.trigger(document.body, "changed");
  }
});
