// The form for a new device that describes itself. Its map is read first, and saved with it as a template.

import { api } from "./console.js";
import { element } from "./elements.js";
import { planNew } from "./entry-plans.js";
import { toJson } from "./json.js";

const READ = "Read the device";

function resultNodes({ title, template, remarks }, name) {
  const tags = Object.entries(template.tags);
  const writable = tags.filter(([, keys]) => keys.write).map(([tag]) => tag);
  const names = (summary, list) => element("details", { hidden: !list.length }, element("summary", {}, summary), element("p", { className: "hint" }, list.join(", ")));
  return [
    element("p", { className: "notice accent" }, element("b", {}, title), `: ${tags.length} tags, ${writable.length ? `${writable.length} writable` : "all read-only"}. They are saved as the template ${name}.`),
    element("ul", { className: "hint", hidden: !remarks.length }, remarks.map((remark) => element("li", {}, `${remark}.`))),
    names("Tags", tags.map(([tag]) => tag)), names("Writable tags", writable),
  ];
}

/** Returns the `plan` function of `openForm` for a discovery of the catalogue. */
export const discoveryPlan = (discovery, takenNames) => async (form, request) => {
  const plan = await planNew(form, request);
  const { main } = plan;
  main.menu.node.hidden = true;
  const { fixed } = main;
  main.fixed = () => ({ ...fixed(), use: undefined, defaults: undefined }); // the map determines the tags and their encoding
  main.rebuild();
  const writable = element("input", { type: "checkbox", name: "writable" });
  const result = element("div", { id: "discovered-map", role: "status" });
  let read = null; // the map, and the settings with which it was read
  let edits = 0;

  /** Returns the operations with the template, or null if the map has only just been read. */
  async function beforeSave({ operations, secrets }, saveButton) {
    const body = { discovery: discovery.name, device: main.name(), writable: writable.checked, operations, secrets };
    if (read?.settings === toJson(body)) {
      const withTemplate = (operation) => (toJson(operation.path) === toJson(main.path()) ? { ...operation, value: { ...operation.value, use: read.name } } : operation);
      return [...operations.map(withTemplate), { op: "add", path: ["templates", read.name], value: read.template }];
    }
    const before = edits;
    saveButton.form.oninput = () => {
      [read, edits, saveButton.textContent] = [null, edits + 1, READ];
      result.replaceChildren();
    };
    const map = await api("POST", "device-types/discover", body);
    if (edits !== before) return null;
    let { name } = map;
    for (let number = 2; takenNames.has(name); number += 1) name = `${map.name}-${number}`;
    read = { name, template: map.template, settings: toJson(body) };
    result.replaceChildren(...resultNodes(map, name));
    result.scrollIntoView({ block: "nearest" });
    saveButton.textContent = "Save to draft";
    return null;
  }

  const option = discovery.writable_label ? element("label", { className: "check" }, writable, discovery.writable_label) : null;
  const about = "Enter the device's address. The gateway reads the list of its values from it.";
  return { ...plan, title: `Add ${discovery.title}`, about, hasTest: false, nodes: [...plan.nodes, option, result], saveLabel: READ, beforeSave };
};
