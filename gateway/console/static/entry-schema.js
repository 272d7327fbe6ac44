// Loads the descriptions of the forms and the entries of the draft, and finds the shape of the value at a path.

import { api } from "./console.js";
import { isMapping } from "./entry-inputs.js";
import { parseJson } from "./json.js";

const NAMES_MAX = 1000;
let loading;

/** Returns the descriptions of all forms. A page loads them once. */
export function loadForms() {
  loading ??= api("GET", "config/forms").catch((error) => {
    loading = undefined;
    throw error;
  });
  return loading;
}

/** Returns the value at a path of the draft, with `limit` of its children. */
export const readEntry = (path, { limit = 0, q = "", offset = 0 } = {}) => api("GET", `config/entries?${new URLSearchParams({ path: JSON.stringify(path), limit, q, offset })}`, undefined, { parse: parseJson });

export const readChildren = async (path, q = "") => (await readEntry(path, { limit: NAMES_MAX, q })).entries;

/** Like `readChildren`, without a limit. */
export async function readAllChildren(path, q = "") {
  const entries = [];
  for (;;) {
    const page = await readEntry(path, { limit: NAMES_MAX, q, offset: entries.length });
    entries.push(...page.entries);
    if (page.entries.length < NAMES_MAX) return entries;
  }
}

export const startsWith = (path, start) => start.every((part, index) => String(part) === String(path[index]));
const hasTags = (path) => ["devices", "templates"].includes(path[0]);
export const isTagPath = (path) => path.length >= 4 && hasTags(path) && path[2] === "tags";
export const hasKey = (forms, variant, key) => forms.groups[variant.group].fields.some((field) => field.key === key);

/** Returns the variant that a mapping follows, if any. `driver` is that of the device to which it belongs. */
export function variantOf(forms, variants, value, driver) {
  if (variants.length === 1 && !variants[0].fixed && !variants[0].driver) return variants[0];
  if (variants.some((variant) => variant.driver)) return variants.find((variant) => (variant.driver ?? "") === driver);
  const keys = isMapping(value) ? value : {};
  if (!variants.some((variant) => variant.fixed)) return variants.find((variant) => hasKey(forms, variant, "expr") === "expr" in keys) ?? variants[0];
  const selectors = (variant) => Object.entries(variant.fixed);
  return variants.filter((variant) => selectors(variant).every(([key, fixed]) => keys[key] === fixed)).sort((a, b) => selectors(b).length - selectors(a).length)[0];
}

/** Returns { shape, label, device } for a path. `device` is the entry of the device or template that contains it. */
export async function describe(forms, path) {
  const device = hasTags(path) && path.length > 1 ? await readEntry(path.slice(0, 2)) : null;
  if (device && !device.exists) throw new Error(`the ${path[0].slice(0, -1)} ${path[1]} is not in your draft`);
  let shape = forms.sections[device ? "devices" : path[0]];
  let label = path[0];
  for (let depth = 1; shape && depth < path.length; depth += 1) {
    if (!shape.variants) {
      shape = shape.values ?? shape.items;
      continue;
    }
    const parent = depth === 2 && device ? device : shape.variants.length > 1 ? await readEntry(path.slice(0, depth)) : {};
    const variant = variantOf(forms, shape.variants, { ...parent.inherited, ...parent.value }, device?.driver);
    ({ shape, label } = forms.groups[variant?.group]?.fields.find(({ key }) => key === path[depth]) ?? {});
  }
  if (!shape) throw new Error(`there is no form for ${path.join(".")}`);
  return { shape, label, device };
}

/** Returns the shape of the entries of a collection. */
export async function entryShape(forms, { path, layout }) {
  const { shape } = await describe(forms, path);
  return layout === "single" ? shape : shape.values ?? shape.items;
}

/** Returns the entries of a collection, each with its `variant`. */
export async function entriesOf(forms, kind) {
  const collection = forms.collections.find((candidate) => candidate.kind === kind);
  if (!collection) return [];
  const [{ variants = [] }, entries] = await Promise.all([entryShape(forms, collection), readChildren(collection.path)]);
  return entries.map((entry) => ({ ...entry, variant: variantOf(forms, variants, entry.value, entry.driver) })).filter(({ variant }) => (variant?.kind ?? kind) === kind);
}

/** Returns the names of the entries of some collections, templates or maps. `driver` limits the device maps. */
export async function namesOf(forms, kinds, driver) {
  const names = async (kind) => {
    if (kind === "time zone") { // the browser's zone comes first
      const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
      return [...forms.time_zones.filter((zone) => zone === timeZone), ...forms.time_zones];
    }
    if (kind === "device map" && driver) return (await api("GET", "device-types")).maps.filter((map) => map.driver === driver && !map.replaced_by).map((map) => map.name);
    if (kind.endsWith(" map")) return (await api("GET", "maps")).filter((map) => `${map.kind} map` === kind).map((map) => map.name);
    return (kind === "template" ? await readChildren(["templates"]) : await entriesOf(forms, kind)).map((entry) => entry.key);
  };
  const results = await Promise.allSettled(kinds.map(names)); // without suggestions, the name can still be typed
  return results.flatMap((result) => result.value ?? []);
}

/** Returns the collection to which the entry at a path belongs, if any. */
export function collectionAt(forms, path, variant) {
  return forms.collections.find(({ kind, path: start, layout }) => (
    startsWith(path, start) && path.length === start.length + (layout === "single" ? 0 : 1) && (variant?.kind ?? kind) === kind));
}

/** Returns the path of the entry of a running component. A device with its own address has a link of the same name. */
export async function componentPath(forms, { component, name }) {
  const collection = forms.collections.find(({ kind }) => kind === component);
  if (!collection) throw new Error(`there is no form for a ${component}`);
  const path = [...collection.path, name];
  return component === "link" && !(await readEntry(path)).exists && (await readEntry(["devices", name])).exists ? ["devices", name] : path;
}
