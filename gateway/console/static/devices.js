// The buttons of the pages Devices and Connections, and of the page of one device. Only engineers load this.

import { base } from "./console.js";
import { openRequestedForm } from "./entry-form.js";

const device = document.querySelector("[data-device]")?.dataset.device;
const deviceUrl = (name, rest = "") => new URL(`devices/${encodeURIComponent(name)}${rest}`, base);
const boxes = () => [...document.querySelectorAll("[name=selected]")];
const selected = () => boxes().filter((box) => box.checked).map((box) => box.value);

const deviceActions = () => import("./device-actions.js");

const ACTIONS = {
  duplicate: async () => (await import("./device-copies.js")).duplicate(device),
  disable: async () => (await deviceActions()).disable(device),
  enable: async () => (await deviceActions()).enable(device),
  "save-template": async () => (await deviceActions()).saveAsTemplate(device),
  "edit-template": async ({ name }) => (await deviceActions()).editTemplate(name),
  "remove-template": async ({ name }) => (await deviceActions()).removeTemplate(name),
  export: async () => (await import("./tag-files.js")).exportTags(device),
  import: async () => (await import("./import-dialog.js")).openImport(device),
  "edit-selected": async () => (await import("./entry-bulk.js")).editTags(device, selected()),
  "edit-devices-selected": async () => (await import("./device-bulk.js")).editDevices(selected()),
  "remove-selected": async () => (await import("./entry-bulk.js")).removeTags(device, selected()),
};

function onTick({ target }) {
  if (target.name === "all") for (const box of boxes()) box.checked = target.checked;
  else if (target.name !== "selected") return;
  showSelection();
}

function showSelection() {
  const count = selected().length;
  for (const button of document.querySelectorAll("[data-action$=-selected]")) button.disabled = !count;
  document.getElementById("selected-count")?.replaceChildren(count ? `${count} selected` : "");
}

/** Keeps the ticks when the list of devices is refreshed. */
function keepSelection() {
  let ticked = new Set();
  const key = ({ name, value }) => `${name}=${value}`;
  document.body.addEventListener("htmx:beforeSwap", () => { ticked = new Set([...document.querySelectorAll("#devices :checked")].map(key)); });
  document.body.addEventListener("htmx:afterSwap", () => {
    for (const box of document.querySelectorAll("#devices .pick input")) box.checked = ticked.has(key(box));
    showSelection();
  });
}

/** Continues with Find tags after a device was added, and follows a device that was renamed. */
async function onSaved({ detail: { kind, savedPath } }) {
  if (savedPath[0] !== "devices" || savedPath.length !== 2) return;
  const [, name] = savedPath;
  if (kind === "device") {
    const { tag_count: count } = await (await import("./entry-schema.js")).readEntry(savedPath);
    location.assign(deviceUrl(name, count ? "" : "/browse"));
  } else if (device && name !== device) {
    location.replace(deviceUrl(name));
  }
}

/** Closes the menu More. If the focus was in it, a dialog later returns the focus to the menu's button. */
function closeMenu() {
  const menu = document.querySelector(".more[open]");
  if (menu?.contains(document.activeElement)) menu.querySelector("summary").focus();
  menu?.removeAttribute("open");
}

document.addEventListener("click", ({ target }) => target.closest(".more > summary") || closeMenu());
document.addEventListener("keydown", ({ key }) => key === "Escape" && closeMenu());
document.addEventListener("click", ({ target }) => ACTIONS[target.closest("[data-action]")?.dataset.action]?.(target.dataset));
document.addEventListener("change", onTick);
if (document.querySelector("[data-action=edit-devices-selected]")) keepSelection();
document.body.addEventListener("entry-saved", onSaved);
openRequestedForm();
