// The first step of "Add device": a searchable list of the known types of devices, then the protocols.

import { api } from "./console.js";
import { discoveryPlan } from "./device-discovery.js";
import { button, openDialog, useStyles } from "./dialogs.js";
import { element } from "./elements.js";
import { loadForms, readChildren } from "./entry-schema.js";

const ID = "device-catalogue";
const simplify = (text) => text.toLowerCase().replace(/[^\p{L}\p{N}]/gu, ""); // "sdm 630" finds "SDM-630"
const keywordsOf = ({ about, aliases }) => [about, ...aliases].join(" ");

/** Returns { sections, errors }. A section is [heading, items], and an item is { id, title, about, keywords, preset, plan, needs }. */
async function loadCatalogue() {
  const [forms, { discoveries, maps, errors }, templates, links] = await Promise.all([
    loadForms(), api("GET", "device-types"), readChildren(["templates"]), readChildren(["links"])]);
  const protocols = new Map(forms.sections.links.values.variants.filter(({ kind }) => kind === "link").map(({ fixed, title }) => [fixed.driver, title]));
  const templateNames = templates.map(({ key }) => String(key));
  const takenNames = new Set([...templateNames, ...maps.map(({ name }) => name)]);
  const templateItem = ({ key, value, tag_count: count, driver: usedDriver }) => { // a template does not state its protocol
    const map = maps.find(({ name }) => name === (value?.use ?? key)); // a map in use is listed as a template
    const driver = links.find((link) => link.key === value?.link)?.value?.driver ?? usedDriver ?? map?.driver;
    const about = [protocols.get(driver), `${count} tag${count === 1 ? "" : "s"}`].filter(Boolean).join(" · ");
    return { id: `use:${key}`, title: String(key), about, keywords: map && map.title + keywordsOf(map), preset: { driver: driver === "" ? "calculated" : driver, use: String(key), link: value?.link } };
  };
  const isOffered = ({ name, driver, replaced_by: successor }) => protocols.has(driver) && !templateNames.includes(name) && !successor;
  const sections = [
    ["Your templates", templates.map(templateItem)],
    ["Devices that describe themselves", discoveries.map((entry) => (
      { ...entry, id: `discover:${entry.name}`, preset: { driver: entry.driver }, plan: discoveryPlan(entry, takenNames) }))],
    ["Known devices", maps.filter(isOffered).map(({ name, driver, title, ...map }) => (
      { id: `use:${name}`, title, keywords: keywordsOf(map), about: `${protocols.get(driver)} · ${name}`, preset: { driver, use: name } })).sort((a, b) => a.title.localeCompare(b.title))],
    ["Any other device, by protocol", [...protocols, ["calculated", "Calculated tags"]].map(([driver, title]) => ({ id: driver, title, preset: { driver } }))],
  ];
  for (const item of itemsOf(sections)) item.needs = forms.needs[item.preset.driver];
  return { sections, errors };
}

const itemsOf = (sections) => sections.flatMap(([, items]) => items);

/** Returns the sections with the items that contain every word of the query. */
function matching(sections, query) {
  const words = query.split(/\s+/).map(simplify);
  const isMatch = ({ title, about = "", keywords = "" }) => words.every((word) => simplify(title + about + keywords).includes(word));
  return sections.map(([heading, items]) => [heading, items.filter(isMatch)]);
}

/** Returns a model's name without its endings, longest first: "SUN2000-10KTL" and "SUN2000" for "SUN2000-10KTL-M1". */
function familiesOf(name) {
  return [...name.matchAll(/[^\p{L}\p{N}]+/gu)].map(({ index }) => name.slice(0, index)).filter((text) => /\d\d/.test(text)).reverse();
}

function catalogueNodes({ sections, errors }, choose) {
  const [types, protocols] = [element("div", { className: "types" }), element("div", { className: "protocols" })];
  const status = element("p", { className: "hint", role: "status" });
  const caution = element("p", { className: "hint caution" }, "The built-in maps were not tried with hardware. Check the first values.");
  const search = element("input", { type: "search", placeholder: "Maker, model or protocol", "aria-label": "Find a type of device", maxLength: 200 });
  const itemNode = (item) => element("li", {}, element("button", { type: "button", "data-choice": item.id, onclick: () => choose(item) },
    item.title, item.about ? element("small", {}, item.about) : null,
    item.needs ? element("small", { title: item.needs }, `needs ${item.needs.split(":")[0]}`) : null));
  const sectionNodes = ([heading, items]) => (items.length ? [element("h3", {}, items.length > 2 ? `${heading} (${items.length})` : heading), element("ul", {}, items.map(itemNode))] : []);
  let matches = [];
  function show() {
    const query = [search.value, ...familiesOf(search.value)].find((text) => itemsOf(matching(sections, text)).length) ?? search.value;
    const filtered = matching(sections, query);
    const isSimilar = query !== search.value;
    matches = isSimilar ? [] : itemsOf(filtered);
    types.replaceChildren(...filtered.slice(0, -1).flatMap(sectionNodes));
    protocols.replaceChildren(...sectionNodes((filtered.at(-1)[1].length ? filtered : sections).at(-1)));
    caution.hidden = !types.childElementCount;
    status.textContent = matches.length ? ""
      : isSimilar ? `No device has exactly this name. These match “${query}”: check that yours has the same registers.`
        : "No known device matches. Choose its protocol instead.";
  }
  search.addEventListener("input", show);
  search.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || event.isComposing || matches.length !== 1) return;
    event.preventDefault();
    choose(matches[0]);
  });
  show();
  return [search, status, types, caution, protocols, ...errors.map((text) => element("p", { className: "notice uncertain" }, text))];
}

/** Asks for the type of a new device. Resolves to { preset, plan } for `openForm`, or to null. */
export async function chooseDeviceType() {
  await useStyles("device-catalogue.css");
  if (document.getElementById(ID)) return null;
  const actions = element("div", { className: "dialog-actions" }, button("Cancel", () => dialog.close()));
  const dialog = openDialog(ID, "Add device", element("p", { className: "hint", "aria-busy": "true" }, "The list is being prepared."), actions);
  dialog.className = "wide";
  let choice = null;
  loadCatalogue().then((catalogue) => {
    dialog.fill("Add device", catalogueNodes(catalogue, (item) => {
      choice = item;
      dialog.close();
    }), actions);
    dialog.querySelector("input").focus();
  }).catch((error) => dialog.fill("Cannot list the types of devices", element("p", { className: "notice bad", role: "alert" }, error.message), actions));
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  return choice;
}
