// Builds the fields of a form from the shapes of `GET /config/forms`: mappings, lists and alternatives.
// A control with parts also has `find(path)`, which returns the field that should show an error at that path.

import { button } from "./dialogs.js";
import { element, helpLink, richText } from "./elements.js";
import { groupControl } from "./entry-group.js";
import { choiceInput, commaInput, freeInput, isMapping, isScalar, isUnset, menuInput, newId, pairInput, secretInput, splitList, stateInput, textInput, tickInput, valueText } from "./entry-inputs.js";
import { uploadTools } from "./entry-upload.js";

const hasScalars = (shape) => Boolean(shape.types || shape.choices);
const isOnlyScalar = (shape) => hasScalars(shape) && !shape.items && !shape.values && !shape.variants && !shape.is_free;

const INLINE_SECRETS = {
  value: "This is stored in the configuration in plain text, although it can contain a secret.",
  url: "A login or token in this URL is stored in the configuration in plain text.",
  entries: "A token or key in here is stored in the configuration in plain text.",
};
const URL_WITH_SECRET = /:\/\/[^/\s]*@|:\/\/\S*\?\S/;

/** Returns the ways to write a value of the shape, each as { id, title, fits(value), build(value, options) }. */
function alternatives(shape, { groups }) {
  const ways = [];
  const isInline = shape.items && isOnlyScalar(shape.items);
  if (isInline && shape.length === 2) {
    ways.push({ id: "values", title: "Two values", fits: (value) => Array.isArray(value) && value.length === 2 && value.every(isScalar), build: (value, options) => pairInput(shape.items, value, options) });
  } else if (isInline) {
    const isItem = (item) => isScalar(item) && splitList(shape.items, String(item)).length === 1 && !/\n/.test(item);
    const hasTicks = !shape.items.types && !shape.types && (shape.choices ?? []).every((choice) => shape.items.choices.includes(choice));
    ways.push({ id: "values", title: "Simple", fits: (value) => [value].flat().every(isItem), build: (value, options) => stateInput(value, options) ?? (hasTicks ? tickInput : commaInput)(shape, value, options) });
  } else if (hasScalars(shape)) {
    const build = (value, options) => (shape.is_secret ? secretInput(value, options) : (!shape.types ? choiceInput : options.refers || options.choiceLabels ? menuInput : textInput)(shape, value, options));
    ways.push({ id: "value", title: shape.title ?? "Simple", fits: isScalar, build });
  }
  if (shape.items) ways.push({ id: "list", title: "List", isFallback: isInline, fits: Array.isArray, build: (value, options) => rowsControl(shape.items, value, options, false, shape.is_ordered) });
  if (shape.values) ways.push({ id: "mapping", title: "Named values", fits: isMapping, build: (value, options) => rowsControl(shape.values, value, options, true) });
  for (const variant of shape.variants ?? []) {
    const { fields } = groups[variant.group];
    const isAlone = shape.variants.length === 1;
    ways.push({
      id: isAlone ? "details" : fields.slice(0, 2).map(({ key }) => key).join(", "),
      title: variant.title || (isAlone ? "Detailed" : fields.slice(0, 2).map(({ label }) => label).join(", ")),
      fits: (value) => isMapping(value) && (isAlone || Object.keys(value).every((key) => fields.some((field) => field.key === key))),
      build: (value, options) => groupControl(fields, value ?? (shape.is_optional && isAlone && !options.fallback && !options.context.isBulk ? initialValues(fields) : value), { ...options, prefix: `${options.name}.`, inherited: { ...options.defaults, ...(isMapping(options.fallback) ? options.fallback : {}) } }),
      isGroup: true,
      isFallback: shape.is_short,
    });
  }
  return ways;
}

/** Returns the keys that are written when the user switches an optional group on. A bulk edit would overwrite them. */
function initialValues(fields) {
  return Object.fromEntries(fields.filter((field) => field.initial !== undefined).map((field) => [field.key, field.initial]));
}

function controlFor(shape, value, options) {
  const ways = alternatives(shape, options.context).filter((way, _, [first]) => !way.isFallback || (!isUnset(value) && !first.fits(value)));
  const current = isUnset(value) ? (isMapping(options.fallback) && ways.find((way) => way.fits(options.fallback))) || ways[0] : ways.find((way) => way.fits(value));
  if (!current || shape.is_free) return freeInput(value, options);
  if (ways.length > 1) return switchingControl(ways, current, value, options);
  if (!current.isGroup || !shape.is_optional || options.isRow || options.isAction) return current.build(value, options);
  return optionalControl(() => current.build(value, options), value, options);
}

/** A value that can be written in several ways, with a menu to choose one. */
function switchingControl(ways, first, value, options) {
  const built = new Map();
  const body = element("div");
  const select = element("select", { name: `${options.name}.as`, "aria-label": `${options.label}: kind` }, ways.map((way) => element("option", { value: way.id, selected: way === first }, way.title)));
  const node = element("div", { className: "switching" }, body, select);
  const keys = isMapping(value) ? Object.keys(value) : [];
  const warning = element("p", { className: "help replaced", role: "status" });
  const current = () => built.get(ways[select.selectedIndex]);
  const update = () => {
    const way = ways[select.selectedIndex];
    if (!built.has(way)) built.set(way, way.build(way === first ? value : undefined, options));
    body.replaceChildren(current().node, ...(keys.length && way !== first ? [warning] : []));
    warning.textContent = `This replaces all the current settings: ${keys.map((key) => built.get(first).labels?.[key] ?? key).join(", ")}.`;
    node.classList.toggle("nested", Boolean(current().find));
  };
  select.addEventListener("change", update);
  update();
  return { node, read: () => current().read(), find: (path) => current().find?.(path) };
}

/** An optional mapping inside another. It has a tick box, because even an empty mapping turns something on. */
function optionalControl(build, value, { id, name, fallback }) {
  let inner;
  const node = element("div", { className: "nested" });
  const open = () => inner ?? node.append((inner = build()).node);
  const isOn = !isUnset(value) || !isUnset(fallback);
  if (isOn) open();
  const box = element("input", { id, name, type: "checkbox", checked: isOn });
  node.hidden = !isOn;
  box.addEventListener("change", () => {
    open();
    node.hidden = !box.checked;
  });
  const read = () => {
    if (box.checked) return inner.read() ?? (isOn ? value : {});
    return !isOn ? value : isUnset(fallback) ? undefined : null; // null turns off what is on by default
  };
  return { node, frame: "check", box, read, find: (path) => (box.checked ? inner.find(path) : null) };
}

/** A list, or a mapping with free keys. */
function rowsControl(shape, value, options, hasKeys, isOrdered = false) {
  let rows = [];
  const list = element("div", { className: "rows" });
  function add(key, item) {
    const name = `${options.name}.${list.children.length}`;
    const keyInput = hasKeys ? element("input", { name: `${name}.key`, value: key, placeholder: options.columns?.[0] ?? "name", autocomplete: "off", "aria-label": `${options.label}: name` }) : null;
    const field = fieldFor({ key, label: `${options.label}: value`, shape, columns: hasKeys ? undefined : options.columns }, item, { name, placeholder: hasKeys ? options.columns?.[1] : "", context: options.context, isRow: true });
    const row = { keyInput, field, isNew: item === undefined };
    const remove = button("Remove", () => {
      rows = rows.filter((other) => other !== row);
      node.hidden = true;
      addButton.focus();
    }, "quiet");
    const moveUp = isOrdered ? button("Move up", () => {
      const index = rows.indexOf(row);
      if (!index) return;
      rows[index - 1].node.before(node);
      rows.splice(index - 1, 2, row, rows[index - 1]);
      moveUp.focus();
      node.dispatchEvent(new Event("input", { bubbles: true }));
    }, "quiet move") : null;
    const node = element("div", { className: "row" }, keyInput, field.node, moveUp, remove);
    rows.push(Object.assign(row, { node }));
    list.append(node);
    return node;
  }
  const addButton = button("Add", () => add("", undefined).querySelector("input, select, textarea")?.focus(), "small");
  addButton.setAttribute("aria-label", `Add to ${options.label}`);
  for (const [key, item] of Object.entries(value ?? {})) add(key, item);
  const filled = () => rows.filter((row) => (row.field.read() ?? "") !== "" || (!row.isNew && row.field.read() !== undefined) || row.keyInput?.value.trim());
  function read() {
    const kept = filled();
    if (!kept.length) return Object.keys(value ?? {}).length ? undefined : value;
    if (!hasKeys) return kept.map((row) => row.field.read());
    const pairs = new Map();
    for (const { keyInput, field } of kept) {
      const key = keyInput.value === keyInput.defaultValue ? keyInput.value : keyInput.value.trim();
      if (pairs.has(key)) throw Object.assign(new Error(`The name ${key} occurs twice.`), { field });
      pairs.set(key, field.read() ?? (shape.variants ? {} : null));
    }
    return Object.fromEntries(pairs);
  }
  const find = ([key, ...rest]) => (hasKeys ? filled().find((row) => row.keyInput.value.trim() === String(key)) : filled()[key])?.field.find(rest);
  return { node: element("div", {}, list, addButton), frame: "group", read, find };
}

/** Returns a field: a control with its label, help and error. `options` has name and context. */
export function fieldFor(field, value, options) {
  const id = newId();
  const fallback = options.fallback ?? field.default;
  const placeholder = (isMapping(fallback) ? "" : valueText(fallback)) || (field.example ? `e.g. ${field.example}` : options.placeholder ?? "");
  const onlyChoice = field.is_action && field.shape.choices?.length === 1 ? field.shape.choices[0] : value;
  const control = controlFor(field.shape, value ?? onlyChoice, { ...options, id, label: field.label, fallback, placeholder, refers: field.refers, choiceLabels: field.choice_labels, columns: field.columns, isRequired: field.is_required, isAction: field.is_action });
  const result = framed(control, { ...field, id, isRow: options.isRow });
  const input = field.shape.is_file && result.node.querySelector(`input#${id}`);
  if (input) control.node.after(uploadTools(input, { label: field.label, isList: Boolean(field.shape.items), context: options.context }));
  if (field.shape.inline_secret) addPlainTextNote(result.node, id, field.shape.inline_secret);
  return result;
}

/** Says that a field's secret is not stored separately. For a URL, it says so only while the URL has a login or a query. */
function addPlainTextNote(node, id, kind) {
  const note = element("p", { className: "help plain-text", id: `${id}-plain` }, element("b", {}, INLINE_SECRETS[kind]));
  const input = node.querySelector(`#${id}`);
  input?.setAttribute("aria-describedby", `${input.getAttribute("aria-describedby")} ${note.id}`);
  node.append(note);
  if (kind !== "url") return;
  const update = () => { note.hidden = ![...node.querySelectorAll("input, textarea")].some(({ value }) => URL_WITH_SECRET.test(value)); };
  node.addEventListener("input", update);
  update();
}

/** Adds the label, the help and the place for errors to a control whose input has `id`. */
export function framed(control, { id, key, label, help = "", manual, is_required: isRequired, is_lifted: isLifted, isRow }) {
  const text = control.hasOwnHelp ? "" : [help, !isRow && control.remark].filter(Boolean).join(" ");
  const more = manual ? [" ", helpLink(`${manual}/${key}`, "Learn more")] : null;
  const helpNode = text ? element("p", { className: "help", id: `${id}-help` }, richText(text), more) : null;
  const error = element("p", { className: "error", id: `${id}-error` });
  const title = [label, isRequired ? element("span", { className: "optional" }, "required") : null];
  const className = isRow ? "visually-hidden" : null;
  let node;
  if (isLifted && control.folds) {
    node = element("div", { className: "field lifted" }, control.node, error);
  } else if (control.frame === "check") {
    node = element("div", { className: "field full" }, element("label", { className: "check" }, control.box, label), helpNode, error, control.node);
  } else if (control.frame === "group") {
    node = element("fieldset", { className: "field full" }, element("legend", { className }, title), helpNode, control.node, error);
  } else {
    node = element("div", { className: `field${control.isWide ? " full" : ""}` }, element("label", { for: id, className }, title), control.node, error, helpNode);
  }
  const input = () => node.querySelector(`#${id}`);
  input()?.setAttribute("aria-describedby", `${id}-error${helpNode ? ` ${id}-help` : ""}`);
  const self = {
    node,
    read: control.read,
    find: (path) => (path.length && control.find?.(path)) || self,
    showError(message) {
      error.append(error.textContent ? " " : "", ...richText(message));
      input()?.setAttribute("aria-invalid", "true");
      for (let details = node.closest("details"); details; details = details.parentElement.closest("details")) details.open = true;
    },
  };
  return self;
}
