// Finds the key path at a position in a YAML configuration and looks it up in the JSON Schema, for completion and hints.

const ITEM = Symbol("item");
const KEY = /^("([^"]*)"|'([^']*)'|[^\s:#{}[\],"'-][^:#{}[\],]*?|-?[\w.*][^:#{}[\],]*?)\s*:(?:\s+(.*))?$/;
const NAMED = { link: "links", server: "links", use: "templates", scan: "scan", uplink: "uplinks" };

/** Returns the list items and the key that a line starts, each with its column. */
function partsOf(text) {
  const start = /^\s*(?:-\s+)*/.exec(text)[0];
  const parts = [...start.matchAll(/-/g)].map((dash) => ({ column: dash.index, key: ITEM }));
  const match = KEY.exec(text.slice(start.length).replace(/\s+#.*$/, ""));
  if (match) parts.push({ column: start.length, key: match[2] ?? match[3] ?? match[1], value: match[4] ?? "" });
  return parts;
}

const unquote = (text) => text.trim().replace(/,$/, "").replace(/^["']|["']$/g, "");

/** Parses YAML flow collections: returns those still open at the end of `text`, with their sibling keys, and the last word. */
function parseFlow(text) {
  const levels = [];
  let word = "";
  let quote = "";
  const recordPair = () => {
    const match = /^\s*(.+?)\s*:\s*(.*)$/.exec(word);
    if (match && levels.length) levels.at(-1).siblings[unquote(match[1])] = unquote(match[2]);
    word = "";
  };
  for (const character of text) {
    if (quote) {
      if (character === quote) quote = "";
      word += character;
    } else if (character === '"' || character === "'") {
      quote = character;
      word += character;
    } else if (character === "{" || character === "[") {
      levels.push({ key: unquote(word.replace(/:\s*$/, "")), isList: character === "[", siblings: {} });
      word = "";
    } else if (character === "}" || character === "]") {
      recordPair();
      levels.pop();
    } else if (character === ",") recordPair();
    else word += character;
  }
  return { levels, word };
}

/** Returns the key path to a position, its sibling keys, and the key whose value contains it, if any. */
export function contextAt(document, position) {
  const line = document.lineAt(position);
  const before = line.text.slice(0, position - line.from);
  const start = /^\s*(?:-\s+)*/.exec(before)[0];
  const lineParts = partsOf(before);
  const key = lineParts.length && lineParts.at(-1).key !== ITEM ? lineParts.pop() : null;
  const path = [];
  let siblings = {};
  let column = start.length;
  let isItem = false;
  const climb = (parts) => {
    for (const part of parts.reverse()) {
      const isList = isItem && part.key !== ITEM && part.column === column; // a list may have the same indentation as its key
      if (part.column < column || isList) {
        path.unshift(part.key);
        column = part.column;
        isItem = part.key === ITEM;
      } else if (part.column === column && !path.length && part.key !== ITEM) siblings[part.key] = unquote(part.value);
    }
  };
  climb(lineParts);
  for (let number = line.number - 1; number > 0 && (column > 0 || isItem || !path.length); number -= 1) {
    climb(partsOf(document.line(number).text));
  }
  for (let number = line.number + 1; number <= document.lines; number += 1) {
    const parts = partsOf(document.line(number).text);
    if (parts.some((part) => part.column < start.length)) break;
    for (const part of parts) if (part.column === start.length && part.key !== ITEM) siblings[part.key] = unquote(part.value);
  }
  const { levels, word } = parseFlow(before.slice(start.length));
  if (!levels.length) return { path, siblings, valueOf: key && key.key };
  for (const level of levels) {
    if (level.key) path.push(level.key);
    if (level.isList) path.push(ITEM);
  }
  siblings = levels.at(-1).siblings;
  const match = /^\s*(.+?)\s*:(\s.*)?$/.exec(word);
  return { path, siblings, valueOf: match ? unquote(match[1]) : levels.at(-1).isList ? levels.at(-1).key : null };
}

// The schema

export class Schema {
  constructor(root) {
    this.root = root;
  }

  /** Returns all alternatives of a schema node, with references resolved. */
  #forms(node, depth = 0) {
    if (!node || typeof node !== "object" || depth > 12) return [];
    if (node.$ref) {
      const target = node.$ref.slice(2).split("/").reduce((parent, part) => parent?.[part], this.root);
      return this.#forms(target, depth + 1).map((form) => ({ ...form, description: node.description || form.description }));
    }
    const alternatives = node.anyOf || node.oneOf;
    if (!alternatives) return [node];
    return alternatives.flatMap((alternative) => this.#forms(alternative, depth + 1))
      .map((form) => ({ ...form, description: node.description || form.description }));
  }

  #children(forms, part) {
    return forms.flatMap((form) => {
      if (part === ITEM) return this.#forms(form.items);
      const named = form.properties?.[part];
      return this.#forms(named || (typeof form.additionalProperties === "object" ? form.additionalProperties : null));
    });
  }

  /** Returns the alternatives that best match the sibling keys. This excludes those of another driver, for example. */
  #matching(forms, siblings) {
    const mismatches = forms.map((form) => Object.entries(siblings).filter(([key, value]) => {
      const property = form.properties?.[key];
      if (!property) return form.additionalProperties === false;
      const allowed = property.enum || (property.const === undefined ? null : [property.const]);
      return allowed && value && !allowed.map(String).includes(value);
    }).length);
    const least = Math.min(...mismatches);
    return forms.filter((_, index) => mismatches[index] === least);
  }

  /** Returns the keys allowed in the mapping at a path: key → schema node. */
  keys({ path, siblings }) {
    const forms = path.reduce((parents, part) => this.#children(parents, part), this.#forms(this.root));
    const keys = new Map();
    for (const form of this.#matching(forms.filter((form) => form.properties), siblings)) {
      for (const [key, node] of Object.entries(form.properties)) if (!keys.has(key)) keys.set(key, node);
    }
    return keys;
  }

  /** Returns the literal values that a schema node allows. */
  values(node) {
    return this.#forms(node).flatMap((form) => form.enum || (form.const !== undefined ? [form.const] : form.type === "boolean" ? [true, false] : []))
      .filter((value) => value !== null).map(String);
  }

  /** Returns a human-readable description of a schema node. */
  describe(node) {
    const forms = this.#forms(node);
    const kinds = [...new Set(forms.flatMap((form) => form.type || []))].filter((kind) => kind !== "null");
    const literals = this.values(node);
    const notes = [literals.length ? literals.join(", ") : kinds.join(" or ")];
    if (node.default !== undefined && node.default !== null) notes.push(`default ${JSON.stringify(node.default)}`);
    return { text: node.description || forms.find((form) => form.description)?.description || "", notes: notes.filter(Boolean).join("; ") };
  }
}

/** Returns the names of links, scan classes and so on that the texts define, if `key` takes such a name. */
export const namesFor = (key, texts) => (NAMED[key] ? [...new Set(texts.flatMap((text) => namesIn(NAMED[key], text)))] : []);

function namesIn(section, text) {
  const names = [];
  let isInside = false;
  let column = null;
  for (const line of text.split("\n")) {
    const part = partsOf(line).find((candidate) => candidate.key !== ITEM);
    if (!part) continue;
    if (part.column === 0) {
      isInside = part.key === section;
      column = null;
      if (isInside) names.push(...Object.keys(parseFlow(part.value.replace(/\}\s*$/, ",")).levels[0]?.siblings || {}));
    } else if (isInside && part.column === (column ??= part.column)) names.push(part.key);
  }
  return names;
}
