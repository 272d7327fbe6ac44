// Form controls for single values. A control is { node, read() }; `read()` returns undefined to leave the key out.
// A control that the user has not changed returns its original value, so that the file keeps it as it is written.

import { button } from "./dialogs.js";
import { element } from "./elements.js";
import { parseJson, parseNumber, toJson } from "./json.js";

const NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?$/;
const SEPARATOR = /,(?![^(]*\))/; // a comma, except in parentheses, as in the DICOM tag (0010,0020)
const NUMBER_SEPARATOR = /(?<!\d),|,(?!\d)/; // a comma between digits may be a decimal comma
const DECIMAL_COMMA = /^\s*[-+]?\d+,\d+\s*$/;
const OTHER = "\u2026";
const SECRET_BYTES_MAX = 100_000;
let ids = 0;

export const newId = () => `entry-${++ids}`;
export const isMapping = (value) => value !== null && typeof value === "object" && !Array.isArray(value);
export const isScalar = (value) => value === null || typeof value !== "object";
export const isUnset = (value) => value === undefined || value === null;

/** Returns a value as one line of text. */
export function valueText(value) {
  if (Array.isArray(value)) return value.map(valueText).join(", ");
  return isUnset(value) ? "" : isMapping(value) ? toJson(value) : String(value);
}

const choiceText = (choice, labels = {}) => (Object.hasOwn(labels, choice) ? labels[choice] : choice === true ? "yes" : choice === false ? "no" : String(choice));

/** Converts typed text to a value of the shape. Text that fits no type is kept, and the gateway reports it. */
export function parseText({ types = [], choices = [] }, typed) {
  const text = typed.trim();
  if (!text) return undefined;
  const choice = choices.find((candidate) => String(candidate) === text);
  if (choice !== undefined) return choice;
  if (!types.includes("integer") && !types.includes("number")) return text;
  if (NUMBER.test(text) && Number.isFinite(Number(text))) return parseNumber(text);
  if (types.includes("string")) return text; // a leading zero matters in an address such as 00001
  if (/^(0x[\da-f]+|\d+)$/i.test(text)) return parseNumber(BigInt(text).toString());
  return /^[+-]?\d*\.?\d+$/.test(text) ? Number(text) : text;
}

/** Splits the text of a list at its commas. A decimal comma stays in its item, so that the gateway reports it. */
export function splitList({ types = [] }, text) {
  if (types.includes("integer") || types.includes("number")) return text.split(NUMBER_SEPARATOR);
  return text.split(/,\s(?![^(]*\))/).flatMap((part) => (DECIMAL_COMMA.test(part) ? [part] : part.split(SEPARATOR)));
}

function tracked(input, original, parse, node = input) {
  const initial = input.value;
  return { node, read: () => (input.value === initial ? original : parse(input.value)) };
}

function textBox({ id, name, placeholder }, text) {
  const input = element(text.includes("\n") ? "textarea" : "input", { id, name, placeholder: placeholder ?? "", autocomplete: "off", spellcheck: false, autocapitalize: "off" });
  input.value = text;
  return input;
}

/** Returns the input together with a list of the shape's choices and of the entries to which the key may refer. */
function withSuggestions(input, choices, { refers, context }) {
  if ((!choices.length && !refers?.length) || input.tagName !== "INPUT") return input;
  const list = element("datalist", { id: newId() });
  const add = (texts) => list.append(...texts.map((text) => element("option", { value: String(text) })));
  add(choices);
  input.setAttribute("list", list.id);
  if (refers?.length) input.addEventListener("focus", async () => add(await context.namesOf(refers)), { once: true });
  return element("span", { className: "suggesting" }, input, list);
}

export function textInput(shape, value, options) {
  const input = textBox({ ...options, placeholder: options.placeholder || (shape.units ? `in ${shape.units.join(", ")}` : "") }, valueText(value));
  if (shape.is_literal) return tracked(input, options.isRequired || options.isRow ? value ?? "" : value, (text) => text);
  const parse = (text) => (input.tagName === "TEXTAREA" && text ? text : parseText(shape, text));
  return tracked(input, value, parse, withSuggestions(input, shape.choices ?? [], options));
}

const emptyText = ({ fallback, isRequired, choiceLabels, context }) => (!isUnset(fallback) ? `${isScalar(fallback) ? choiceText(fallback, choiceLabels) : "inherited"} (default)` : isRequired ? "Choose …" : context?.isBulk ? "unchanged" : "not set");

export function choiceInput({ choices }, value, options) {
  const all = new Map([...choices, ...(isUnset(value) ? [] : [value])].map((choice) => [String(choice), choice]));
  const { id, name, choiceLabels } = options;
  const select = element("select", { id, name }, element("option", { value: "" }, emptyText(options)),
    [...all].map(([text, choice]) => element("option", { value: text }, choiceText(choice, choiceLabels))));
  select.value = valueText(value);
  return tracked(select, value, (text) => all.get(text));
}

/** A menu of the usual values and of the entries to which the key may refer. "Other" takes any text. */
export function menuInput(shape, value, options) {
  const { id, name, label, refers, choiceLabels = {}, context } = options;
  const other = element("option", { value: OTHER }, "Other …");
  const select = element("select", { id, name }, element("option", { value: "" }, emptyText(options)), other);
  const input = element("input", { name: `${name}.other`, hidden: true, autocomplete: "off", spellcheck: false, "aria-label": `${label}: other` });
  const listed = new Set([""]);
  const add = (texts) => other.before(...texts.map(String).filter((text) => !listed.has(text) && listed.add(text)).map((text) => element("option", { value: text }, choiceText(text, choiceLabels))));
  const initial = valueText(value);
  add([...(shape.choices ?? []), ...Object.keys(choiceLabels), initial]);
  select.value = initial;
  if (refers) context.namesOf(refers).then(add);
  select.addEventListener("change", () => { input.hidden = !other.selected; });
  const read = () => (select.value === initial ? value : parseText(shape, other.selected ? input.value : select.value));
  return { node: element("div", { className: "menu-input" }, select, input), read };
}

/** Two scalars, such as the ends of a range. */
export function pairInput(shape, value, { id, name, label, fallback, columns }) {
  const ends = (columns ?? ["low", "high"]).map((title, index) => {
    const input = textBox({ id: index ? newId() : id, name: `${name}.${index}`, placeholder: valueText(fallback?.[index]) || title }, valueText(value?.[index]));
    input.setAttribute("aria-label", `${label}: ${title}`);
    return tracked(input, value?.[index], (text) => parseText(shape, text));
  });
  function read() {
    const pair = ends.map((end) => end.read());
    if (pair.every((end, index) => end === value?.[index])) return value;
    return pair.every(isUnset) ? undefined : pair.map((end, index) => end ?? fallback?.[index] ?? "");
  }
  return { node: element("div", { className: "pair" }, ends[0].node, element("span", { "aria-hidden": "true" }, columns ? "→" : "to"), ends[1].node), read };
}

/** Returns a control with the states of the tag, or null if the key takes none or they are not known. */
export function stateInput(value, options) {
  const { tag } = options.context;
  if (!tag || !options.refers?.includes("tag state")) return null;
  if (tag.type === "bool" && !Array.isArray(value)) return choiceInput({ choices: tag.states.length > 1 ? tag.states : [true, false] }, value, { ...options, choiceLabels: { true: "on", false: "off" } });
  if (!tag.states.length) return null;
  const ticks = tickInput({ items: { choices: tag.states } }, value, options);
  return { ...ticks, read: () => (ticks.read()?.length !== 0 ? ticks.read() : isUnset(options.fallback) ? undefined : null) };
}

/** A list of scalars, separated by commas. If the key also accepts a scalar, a single item is written as one. */
export function commaInput(shape, value, options) {
  const input = textBox({ ...options, placeholder: options.placeholder || (shape.length ? `${shape.length} values, separated by commas` : "") }, valueText(value));
  const parse = (text) => {
    const items = splitList(shape.items, text).map((item) => parseText(shape.items, item)).filter((item) => item !== undefined);
    if (items.length > 1) return items;
    const single = parseText(shape, text.replace(/^[\s,]+|[\s,]+$/g, ""));
    return !items.length || shape.types || shape.choices?.includes(single) ? single : items;
  };
  return { ...tracked(input, value, parse, withSuggestions(input, shape.items.choices ?? [], options)), remark: shape.length ? "" : "Separate several with a comma and a space." };
}

/** A list of choices, as tick boxes. */
export function tickInput(shape, value, { name, fallback }) {
  const ticked = [value ?? fallback ?? []].flat();
  const choices = [...new Set([...shape.items.choices, ...ticked])];
  const boxes = choices.map((choice) => element("input", { type: "checkbox", name, value: String(choice), checked: ticked.includes(choice) }));
  const read = () => (boxes.every((box, index) => box.checked === ticked.includes(choices[index])) ? value : choices.filter((_, index) => boxes[index].checked));
  return { node: element("div", { className: "ticks" }, boxes.map((box, index) => element("label", { className: "check" }, box, choiceText(choices[index])))), read, frame: "group" };
}

/** Any data, as JSON or plain text. */
export function freeInput(value, { id, name }) {
  const parse = (text) => {
    try {
      return parseJson(text);
    } catch {
      return text || undefined; // it is not JSON, so it is text
    }
  };
  const input = element("textarea", { id, name, rows: 3, className: "mono", spellcheck: false });
  input.value = isUnset(value) ? "" : typeof value === "string" && parse(value) === value ? value : toJson(value);
  return { ...tracked(input, value, parse), remark: "JSON or plain text.", isWide: true };
}

/** Returns a name for a new secret. Its random end keeps it from replacing the secret of a renamed entry. */
function secretName(stem, current) {
  const prefix = `${stem.replace(/[^A-Za-z0-9]+/g, "-").replace(/^-|-$/g, "").slice(-48)}-`;
  const own = typeof current === "string" && current.match(/^credential:(.*-)[\da-f]{6}$/);
  if (own?.[1] === prefix) return current.slice("credential:".length);
  return prefix + [...crypto.getRandomValues(new Uint8Array(3))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** A password or key. What is typed goes to `context.secrets`, and the value is only a reference to it. */
export function secretInput(value, { id, name, label, context }) {
  const waiting = typeof value === "string" ? context.secrets.get(value.replace(/^credential:/, "")) : undefined;
  let stored = waiting ? undefined : value;
  let loaded = waiting?.includes("\n") ? waiting : ""; // a key from a file: an input would drop its line breaks
  const names = new Map();
  const input = element("input", { id, name, type: "password", autocomplete: "new-password" });
  const reference = element("input", { name: `${name}.reference`, hidden: true, autocomplete: "off", placeholder: "credential:NAME, or a path on the gateway", "aria-label": `${label}: stored secret or file` });
  const state = element("span", { role: "status" });
  const file = element("input", { type: "file", hidden: true });
  const useStored = button("Use a stored secret", () => {
    Object.assign(reference, { hidden: false, value: stored ?? "" }).focus();
    useStored.hidden = true;
  }, "quiet");
  const clear = button("Remove", () => {
    [stored, loaded, input.value, reference.value] = [undefined, "", "", ""];
    update();
  }, "quiet");
  function update() {
    input.placeholder = loaded ? "loaded from a file" : stored ? "unchanged" : "";
    state.textContent = stored && !loaded && !input.value ? `Stored in ${stored}.` : "Stored as a secret.";
    clear.hidden = !stored && !loaded;
  }
  file.addEventListener("change", async () => {
    const [chosen] = file.files;
    if (!chosen) return;
    const text = chosen.size > SECRET_BYTES_MAX ? null : await chosen.text();
    const problem = text === null ? "is too large for a secret" : text.includes("\ufffd") && "is not text: convert it to PEM";
    if (!problem) [loaded, input.value] = [text, ""];
    update();
    if (problem) state.textContent = `${chosen.name} ${problem}.`;
  });
  reference.addEventListener("input", () => {
    [stored, loaded, input.value] = [reference.value.trim() || undefined, "", ""];
    update();
  });
  input.addEventListener("input", update);
  if (waiting && !loaded) input.value = waiting;
  update();
  function read() {
    if (!input.value && !loaded) return stored;
    const stem = `${context.owner()}-${name.replace(/_file$/, "")}`;
    if (!names.has(stem)) names.set(stem, secretName(stem, value));
    context.secrets.set(names.get(stem), input.value || loaded);
    return `credential:${names.get(stem)}`;
  }
  const tools = element("p", { className: "help" }, state, " ", button("Load a file", () => file.click(), "quiet"), useStored, clear);
  return { node: element("div", { className: "secret" }, input, reference, file, tools), read, hasOwnHelp: /^(password|secret|token)_file$/.test(name.split(".").pop()) };
}
