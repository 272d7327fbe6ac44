// The page "Find tags": live values, device maps and imported files on one side, the picked tags on the other.

import { adviceNodes } from "./advice.js";
import { importedTags, showMaps } from "./browse-files.js";
import { Picks, keysText } from "./browse-picks.js";
import { BrowseSession } from "./browse-session.js";
import { LiveTable } from "./browse-table.js";
import { api } from "./console.js";
import { review } from "./draft.js";
import { element } from "./elements.js";

const TYPING_MS = 350;
const PRESENT_NAMED = 8;

const part = (name) => document.getElementById(`browse-${name}`);
const page = document.getElementById("browse");
const { device } = page.dataset;
const settings = part("parameters");
const picks = new Picks(part("picks"), device);
const session = new BrowseSession(device, showDevice);
const table = new LiveTable(part("nodes"), { session, picks, onState: showState });
let view = null; // the gateway's description of the device
let source = "live";
let isGrid = false;
let typing;

function showNotice(node, text) {
  node.hidden = !text;
  const target = node.querySelector("span") ?? node;
  if (target.textContent !== text) target.textContent = text;
}

function showDevice(opened) {
  const previous = view;
  view = opened;
  part("peer").textContent = `${device}: ${view.driver}, ${view.peer}`;
  picks.useNames(view.tags);
  showMaps(view, device, (map) => showNextSteps(`The draft now uses the map ${map.name} for ${device}.`));
  showDefaults().catch((error) => showNotice(part("defaults"), `The device's defaults are unknown: ${error.message}`));
  page.querySelector("[data-source=map]").hidden = !view.maps.length;
  part("edit-link").hidden = Boolean(view.id);
  part("share-login").hidden = !view.can_share_login;
  page.querySelector(".tabs").hidden = !view.maps.length;
  part("settings").hidden = false;
  part("scroll").hidden = settings.hidden = part("help").hidden = !view.id;
  part("notice").hidden = Boolean(view.id);
  part("notice").replaceChildren(...(view.id ? [] : adviceNodes(`No live values: ${view.unavailable}`)));
  const job = new URLSearchParams(location.search).get("found");
  if (job) pickImported(job);
  if (JSON.stringify([previous?.parameters, previous?.can_filter]) !== JSON.stringify([view.parameters, view.can_filter])) showSettings();
  page.hidden = false;
  useSource(source);
}

/** Returns the sentence about the imported tags that the device already has, if any. */
function presentText(tags) {
  const names = tags.map((tag) => tag.configured).filter(Boolean);
  const more = names.length > PRESENT_NAMED ? ` and ${(names.length - PRESENT_NAMED).toLocaleString("en")} more` : "";
  return names.length ? `Not picked, because the device already has ${names.length === 1 ? "it" : "them"}: ${names.slice(0, PRESENT_NAMED).join(", ")}${more}.` : "";
}

async function pickImported(job) {
  history.replaceState(null, "", location.pathname);
  try {
    const tags = await importedTags(job, device);
    picks.add(tags.filter((tag) => !tag.configured));
    showNotice(part("present"), presentText(tags));
    part("picks").scrollIntoView({ block: "nearest" });
  } catch (error) {
    showNotice(part("picks-failure"), error.message);
  }
}

/** Warns about keys that the device or its template adds to every tag, because they may change the values. */
async function showDefaults() {
  const read = async (...path) => (await api("GET", `config/entries?${new URLSearchParams({ path: JSON.stringify([...path, "defaults"]) })}`)).value;
  const entry = await api("GET", `config/entries?${new URLSearchParams({ path: JSON.stringify(["devices", device]), limit: 0 })}`);
  const inherited = view.template ? entry.template_defaults ?? view.maps.find((map) => map.name === view.template)?.defaults : {};
  const { type, order, ...defaults } = { ...inherited, ...await read("devices", device) }; // a picked value has its own type and order
  const text = keysText(defaults);
  showNotice(part("defaults"), text && `The device's defaults also apply to these tags, but not to the values shown: ${text}`);
}

function showSettings() {
  const control = ({ name, default: value, choices, low, high, accepts_text: isText }) => (choices.length
    ? element("select", { name }, choices.map(([choice, label]) => element("option", { value: choice, selected: choice === value }, label)))
    : element("input", { name, ...(isText ? { size: "9", maxlength: "40", autocomplete: "off" } : { type: "number", min: String(low), max: String(high) }), value: String(value), required: true }));
  settings.replaceChildren(...view.parameters.map((parameter) => element("label", { title: parameter.help || null }, parameter.label, control(parameter))),
    ...(view.can_filter ? [element("input", { type: "search", maxlength: "200", placeholder: "Filter", "aria-label": "Filter" })] : []));
  applySettings();
}

function applySettings() {
  clearTimeout(typing);
  if (!settings.reportValidity()) return;
  const valueOf = ({ name, choices, accepts_text: isText }) => (choices.length || isText ? settings.elements[name].value : Number(settings.elements[name].value));
  const text = settings.querySelector("[type=search]")?.value.trim() || "";
  table.select(Object.fromEntries(view.parameters.map((parameter) => [parameter.name, valueOf(parameter)])), text);
}

function showState(state) {
  isGrid = state.isGrid;
  showNotice(part("failure"), state.failure?.message || "");
  part("failure").querySelector("button").hidden = !state.failure?.isFinal;
  if (view.id) showNotice(part("notice"), state.failure ? "" : state.notice || "");
  const help = [
    !state.failure && (isGrid ? "Click the value that looks right; likely ones are highlighted." : "Tick the values that you need."),
    ...view.parameters.map((parameter) => parameter.help),
    view.live_link && `The running link ${view.live_link} is not interrupted.`,
  ];
  showNotice(part("help"), help.filter(Boolean).join(" "));
  page.classList.toggle("is-grid", isGrid && source === "live");
}

function useSource(name) {
  source = name;
  for (const tab of page.querySelectorAll("[data-source]")) tab.ariaPressed = String(tab.dataset.source === name);
  for (const panel of page.querySelectorAll("[data-panel]")) panel.hidden = panel.dataset.panel !== name;
  page.classList.toggle("is-grid", isGrid && name === "live");
  if (name !== "live") part("failure").hidden = true;
  table.isPaused = name !== "live" || !view.id;
  table.resume();
}

function showNextSteps(text) {
  showNotice(part("added"), text);
  part("added").focus();
}

async function load() {
  try {
    await session.open();
    part("failure").hidden = true;
  } catch (error) {
    showNotice(part("failure"), error.message);
    part("failure").querySelector("button").hidden = false;
  }
  part("loading")?.remove();
}

settings.addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(() => settings.checkValidity() && applySettings(), TYPING_MS);
});
settings.addEventListener("submit", (event) => event.preventDefault());
settings.addEventListener("keydown", (event) => event.key === "Enter" && applySettings());
settings.addEventListener("change", ({ target }) => (target.type !== "search") && applySettings());
for (const tab of page.querySelectorAll("[data-source]")) tab.addEventListener("click", () => useSource(tab.dataset.source));
picks.addEventListener("added", ({ detail: count }) => showNextSteps(`${count} ${count === 1 ? "tag was" : "tags were"} added to the draft.`));
part("import").addEventListener("click", async () => (await import("./import-dialog.js")).openImport(device, pickImported));
part("add-tag").addEventListener("click", async () => (await import("./entry-form.js")).openForm({ kind: "tag", path: ["devices", device, "tags"] }));
part("edit-link").addEventListener("click", async () => {
  const { value } = await (await import("./entry-schema.js")).readEntry(["devices", device]);
  (await import("./entry-form.js")).openForm({ path: value?.link ? ["links", value.link] : ["devices", device] });
});
part("share-login").addEventListener("click", () => {
  session.sharesLogin = true;
  load();
});
part("apply").addEventListener("click", review);
part("failure").querySelector("button").addEventListener("click", load);
document.body.addEventListener("draft-changed", () => {
  if (picks.isAdding) return;
  part("added").hidden = true;
  if (!document.hidden) load();
});
document.body.addEventListener("configuration-changed", () => { part("added").hidden = true; });
load();
