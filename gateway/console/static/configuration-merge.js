// The merge dialog for a file that two users changed: shows both versions side by side, with a choice for each difference.

import { api } from "./console.js";
import { element } from "./elements.js";

const CONTEXT = 2; // lines before and after a difference
const LINES_MAX = 400; // lines shown per difference

const LEGENDS = {
  mine: "Only you changed this.",
  theirs: "Only the other user changed this.",
  both: "You both made the same change.",
  conflict: "Conflict: choose a version.",
};

function block(lines, before, after) {
  const text = lines.slice(0, LINES_MAX).join("\n") + (lines.length > LINES_MAX ? `\n… ${lines.length - LINES_MAX} more lines` : "");
  return element("pre", {}, element("span", {}, before.map((line) => `${line}\n`).join("")),
    lines.length ? element("mark", {}, `${text}\n`) : element("em", {}, "(no lines)\n"), element("span", {}, after.map((line) => `${line}\n`).join("")));
}

/** Renders one difference. The selected side is stored in `chunk.choice`. */
function difference(chunk, number, mine, theirs, changed) {
  const [kind, from, end, theirFrom, theirEnd] = chunk;
  const sides = [["theirs", theirs, theirFrom, theirEnd], ["mine", mine, from, end]];
  return element("fieldset", { className: `difference ${kind}` }, element("legend", {}, `${number}. ${LEGENDS[kind]}`),
    sides.map(([side, lines, first, last]) => {
      const radio = element("input", { type: "radio", name: `difference-${number}`, value: side, checked: chunk.choice === side, disabled: kind === "both" });
      radio.addEventListener("change", () => {
        chunk.choice = side;
        changed();
      });
      return element("label", {}, radio, side === "mine" ? " Yours" : " Theirs",
        block(lines.slice(first, last), lines.slice(Math.max(0, first - CONTEXT), first), lines.slice(last, last + CONTEXT)));
    }));
}

const chosenText = (pieces, mine, theirs) => pieces
  .flatMap((chunk) => (chunk.choice === "theirs" ? theirs.slice(chunk[3], chunk[4]) : mine.slice(chunk[1], chunk[2]))).join("\n");

/** Calls `chosen(name, text, digest)` with the merged text of each file. A null text means that the file is deleted. */
export async function mergeVersions(show, close, [[name, file], ...others], chosen) {
  const button = (label, onclick, className = null) => element("button", { type: "button", className, onclick }, label);
  const next = (text, digest) => {
    chosen(name, text, digest);
    if (others.length) mergeVersions(show, close, others, chosen);
    else close();
  };
  const merge = await api("POST", "config/merge", { name, text: file.text ?? "", based_on: file.base });
  const otherUser = merge.by || "a user on the gateway's machine";
  if (merge.theirs === null || file.text === null) {
    show(`Two versions of ${name}`, element("p", {}, file.text === null ? `You deleted it, and ${otherUser} changed it.` : `You changed it, and ${otherUser} deleted it.`),
      element("div", { className: "actions" }, button("Close", close), button("Use theirs", () => next(merge.theirs, merge.digest)),
        button("Use mine", () => next(file.text, merge.digest), "main")));
    return;
  }
  const mine = file.text.split("\n");
  const theirs = merge.theirs.split("\n");
  const { pieces } = merge;
  for (const chunk of pieces) chunk.choice = chunk[0] === "conflict" ? null : chunk[0] === "theirs" ? "theirs" : "mine";
  const differing = pieces.filter(([kind]) => kind !== "same");
  const conflicts = differing.filter(([kind]) => kind === "conflict").length;
  const use = button("Use merged text", () => next(chosenText(pieces, mine, theirs), merge.digest), "main");
  const updateButton = () => { use.disabled = differing.some((chunk) => chunk.choice === null); };
  updateButton();
  const summary = !merge.has_base ? "The version that you started from is no longer available, so choose a side for each difference."
    : conflicts ? `${conflicts === 1 ? "One conflict needs" : `${conflicts} conflicts need`} your choice.${conflicts < differing.length ? " The other changes merge cleanly." : ""}` : "The changes merge cleanly.";
  show(`Two versions of ${name}`, element("p", {}, `While you were editing, ${otherUser} changed this file too. ${summary} You can choose either side of each difference.`),
    element("div", { className: "differences" }, differing.map((chunk, index) => difference(chunk, index + 1, mine, theirs, updateButton))),
    element("div", { className: "actions" }, button("Close", close), use));
}
