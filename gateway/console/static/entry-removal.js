// Removes an entry from the draft, together with what exists only for it.

import { ask } from "./dialogs.js";
import { edit } from "./draft.js";
import { element } from "./elements.js";
import { entryName, faultElsewhere } from "./entry-faults.js";
import { isTagPath, readAllChildren, readChildren, readEntry } from "./entry-schema.js";

const removal = (path, { version }) => ({ op: "remove", path, version });

/** Returns [label, operations] for a device's own link, or for the rules of an uplink or server. */
async function dependents(forms, collection, { path, value }) {
  const name = String(path.at(-1));
  if (collection?.kind === "device" && value.link) {
    const link = await readEntry(["links", value.link]);
    const isShared = (await readChildren(["devices"], value.link)).some((other) => String(other.key) !== name && other.value?.link === value.link);
    return link.exists && !link.read_only && !isShared ? [`Also remove its link ${value.link}`, [removal(link.path, link)]] : [];
  }
  const lists = forms.collections.filter(({ kind, parent, layout }) => layout === "list" && collection?.companion?.key && (parent === collection.kind || kind === collection.companion.kind));
  const operations = [];
  for (const list of lists) {
    const own = (await readChildren(list.path)).filter((rule) => [rule.value?.[collection.companion.key]].flat().join("\n") === name);
    operations.push(...own.reverse().map((rule) => removal([...list.path, rule.key], rule))); // the last first, so that the indexes hold
  }
  return operations.length ? [`Also remove its ${operations.length === 1 ? "rule" : `${operations.length} rules`}`, operations] : [];
}

/** Returns [label, operations] for the template of a device, if no other device uses it. */
async function ownTemplate(collection, { value }) {
  if (collection?.kind !== "device" || typeof value.use !== "string") return [];
  const template = await readEntry(["templates", value.use]);
  const isOwn = template.exists && !template.read_only && template.used_by.length === 1;
  return isOwn ? [`Also remove its template ${value.use}`, [removal(template.path, template)]] : [];
}

/** Returns [label, operations] for the addresses at which servers offer a tag, or the tags of a device. */
async function servedTags(collection, { path }) {
  const isTag = path[0] === "devices" && isTagPath(path) && path.length === 4;
  if (!isTag && collection?.kind !== "device") return [];
  const isOwn = ({ key }) => (isTag ? key === `${path[1]}/${path[3]}` : String(key).startsWith(`${path[1]}/`));
  const [operations, servers] = [[], new Set()];
  for (const rule of (await readAllChildren(["expose"])).reverse()) { // the last first, so that the indexes hold
    const points = ["expose", rule.key, "points"];
    const own = (await readAllChildren(points, `${path[1]}/`)).filter(isOwn);
    if (!own.length) continue;
    servers.add(rule.value.link);
    if (own.length === (await readEntry(points)).total) operations.push(removal(["expose", rule.key], rule));
    else operations.push(...own.map((point) => removal([...points, point.key], point)));
  }
  return operations.length ? [`Also stop serving ${isTag ? "it" : "its tags"} on ${[...servers].sort().join(", ")}`, operations] : [];
}

/** Returns the text of a rejected removal, which names entries instead of keys and lines. */
function failureText({ faults: [fault] = [], message }, { collections }) {
  if (!fault) return message;
  if (fault.found) return faultElsewhere(fault, collections);
  const text = fault.text.replace(`${fault.file}:${fault.line}: `, "");
  return `Not removed: ${text.replace(/(?<=is still used by )\S+(?=:)/, (keys) => entryName(keys.split("."), collections))}.`;
}

/** Asks, and removes the entry. Resolves to whether it was removed. */
export async function removeEntry(forms, { entry, noun, collection, override }) {
  const offers = (await Promise.all([dependents(forms, collection, entry), ownTemplate(collection, entry), servedTags(collection, entry)]))
    .filter(([label]) => label)
    .map(([label, operations]) => ({ label, operations, box: element("input", { type: "checkbox", name: "dependents", checked: true }) }));
  const text = [
    entry.tag_count ? `Its ${entry.tag_count === 1 ? "tag is" : `${entry.tag_count.toLocaleString("en")} tags are`} removed too. ` : "",
    "Nothing changes on the gateway until you apply the draft.",
    ...offers.map(({ box, label }) => element("label", { className: "check dependents" }, box, label)),
  ];
  const act = () => edit([{ ...removal(entry.path, entry), override }, ...offers.flatMap(({ box, operations }) => (box.checked ? operations : []))])
    .catch((error) => { throw new Error(failureText(error, forms)); });
  return ask({ title: `Remove ${noun}?`, text, label: "Remove", act });
}
