// The sources of tags that need no connection: device maps, and files such as register lists.

import { api } from "./console.js";
import { button } from "./dialogs.js";
import { edit } from "./draft.js";
import { element } from "./elements.js";
import { readAllChildren, readEntry } from "./entry-schema.js";
import { parseJson, toJson } from "./json.js";

const SOURCE_KEYS = ["at", "bit", "bits", "topic", "type"]; // tags that agree in these read the same value

/** Lists the maps that match the filter. `onUse(map)` is called once the draft uses one. */
export function showMaps({ maps, template }, device, onUse) {
  const filter = document.getElementById("browse-map-filter");
  const failure = document.getElementById("browse-map-failure");
  const use = async (map, control) => {
    failure.hidden = true;
    control.setAttribute("aria-busy", "true");
    try {
      await edit([{ op: "set", path: ["devices", device, "use"], value: map.name }]);
      onUse(map);
    } catch (error) {
      Object.assign(failure, { hidden: false, textContent: error.message });
    }
    control.removeAttribute("aria-busy");
  };
  const card = (map) => element("li", { className: "card", "data-map": map.name },
    element("b", {}, `${map.maker} ${map.model}`),
    element("details", {}, element("summary", {}, "Tags and notes"), element("p", {}, map.tags.join(", ")), map.notes.map((note) => element("p", {}, note))),
    map.name === template ? element("span", { className: "badge accent" }, "in use")
      : button(template ? `Use instead of ${template}` : "Use this map", ({ target }) => use(map, target)));
  filter.oninput = () => {
    const words = filter.value.toLowerCase().split(/\s+/);
    const matching = maps.filter((map) => words.every((word) => `${map.name} ${map.maker} ${map.model} ${map.aliases.join(" ")}`.toLowerCase().includes(word)));
    document.getElementById("browse-maps").replaceChildren(...(matching.length ? matching.map(card) : [element("li", { className: "hint" }, "No map matches.")]));
  };
  filter.oninput();
}

/** Returns the tags that an import job has read from a file. One that the device already has is `configured` under that name. */
export async function importedTags(job, device) {
  const [{ tags }, entry, existing] = await Promise.all([
    api("GET", `browse/imports/${encodeURIComponent(job)}`, undefined, { parse: parseJson }), readEntry(["devices", device]), readAllChildren(["devices", device, "tags"])]);
  const source = (name, ...layers) => {
    const keys = Object.assign({ at: name }, entry.template_defaults, entry.value?.defaults, ...layers);
    return toJson(SOURCE_KEYS.map((key) => String(keys[key] ?? "")));
  };
  const names = new Map(existing.filter(({ value, read_only: isReadOnly }) => value !== null || isReadOnly) // null removes a template's tag
    .map(({ key, inherited, value }) => [source(key, inherited, value), String(key)]));
  return tags.map((tag) => ({ ...tag, configured: names.get(source(tag.name, tag.keys)) }));
}
