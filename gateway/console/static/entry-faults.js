// Words the gateway's validation errors for a form: with labels instead of keys, and without YAML or file positions.

const POSITION = /^[^:]*\.(?:ya?ml|jsonc?|toml)(?::\d+)*: /;
const OTHER_POSITION = / \((?:at |in |first: )?\S+\.ya?ml:\d+(?::\d+)?\)| (?:at|in) \S+\.ya?ml:\d+(?::\d+)?/g;
const LONG_FORM = /(?:[,;:]? (?:or|such as) |[,:] )\{[^{}]*: [^{}]*\}/g;
const DECIMAL_COMMA = /^'([-+]?\d+),(\d+)'$/;
const KEY = /\bno '(\w+)'|'[^']*'|`(\w+)`|(?<![\w/.:{-])([a-z][a-z\d_]*)(?![\w/}-])(: )?/g;
const BEFORE_KEY = /(?:^|\b(?:no|with|without|both|and|or|than|above|below|(?:exactly|least|most|only) one of) )$/;

export const sentence = (text) => text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase()) + (/[.?!]$/.test(text) ? "" : "."); // a file name keeps its case

/** Replaces keys with labels. Quoted text is the user's. A plain word counts as a key only where messages put keys. */
function withLabels(text, labels) {
  let keyEnd; // a list continues after a key and a comma
  return text.replace(KEY, (match, missing, code, word, colon = "", offset) => {
    const key = missing ?? code ?? word;
    if (!Object.hasOwn(labels, key)) return match;
    const isAtKey = BEFORE_KEY.test(text.slice(0, offset)) || (keyEnd && text.slice(keyEnd, offset) === ", ");
    const isProse = word && !word.includes("_") && (!isAtKey || /^at (most|least|or) /.test(text.slice(offset)));
    if (!isProse) keyEnd = offset + match.length;
    return isProse ? match : `${missing ? "no " : ""}“${labels[key]}”${colon}`;
  });
}

/** Returns the message for a fault. `labels` has the fields next to it, by key. */
export function faultText({ found, expected = "", text, path = [] }, labels = {}, isAtField = false) {
  if (isAtField && found === `no '${path.at(-1)}'`) return "This is required.";
  if (!found) return sentence(text.replace(POSITION, ""));
  const comma = DECIMAL_COMMA.exec(found);
  const advice = comma && !expected.includes(`${comma[1]}.${comma[2]}`) ? ` Write ${comma[1]}.${comma[2]}, with a decimal point. Between two values, put a space after the comma.` : "";
  const plain = (part) => withLabels(part.replace(OTHER_POSITION, "").replace(/(^| )\[([^[\]]*, [^[\]]*)\]/g, "$1$2"), labels);
  return sentence(`found ${plain(found)}, expected ${plain(expected.replace(LONG_FORM, ""))}`) + advice;
}

/** Returns the words for the entry that contains a path, such as "the link plc". */
export function entryName(path, collections) {
  const collection = collections.find((candidate) => candidate.path.every((part, index) => part === path[index]));
  const name = path[collection?.path.length];
  if (path[2] === "tags" && path.length > 3) return `the tag ${path[1]}/${path[3]}`;
  if (!collection) return path[0];
  if (collection.layout === "single" || name === undefined) return collection.title.toLowerCase();
  return collection.layout !== "list" ? `the ${collection.noun} ${name}` : Number.isInteger(name) ? `${collection.noun} ${name + 1}` : `a ${collection.noun}`;
}

/** Returns the message for a fault in an entry that the form does not show, starting with the name of that entry. */
export function faultElsewhere(fault, collections) {
  const entry = entryName(fault.path ?? [], collections);
  return (entry ? `In ${entry}: ` : "") + faultText(fault);
}
