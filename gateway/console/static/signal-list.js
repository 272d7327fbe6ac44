// Shows what importing a signal list would change, and asks about moved addresses and commands.

import { element } from "./elements.js";
import { counted, errorsOf, hint, listOf, notice } from "./tag-files.js";

/**
 * Returns the nodes of a preview. `onAnswer(answers)` gets the query parameters with which the list can be saved,
 * or null while something is not confirmed.
 */
export function signalPreview(preview, onAnswer) {
  const notes = preview.notes.map((note) => notice("uncertain", note));
  if (preview.error_count) return [...errorsOf(preview), ...notes];
  const questions = [
    [preview.moves, "moves", "accept", `Move ${counted(preview.moves.length, "point")}. The clients must be changed too.`],
    [preview.outputs, "confirm_outputs", "true", `Allow ${counted(preview.outputs.length, "new or changed command")}. Clients can operate equipment with them.`],
  ].filter(([lines]) => lines.length).map(([lines, name, value, text]) => ({ lines, text, box: element("input", { type: "checkbox", name, value, onchange: () => answer() }) }));
  const answer = () => onAnswer(preview.change_count && questions.every(({ box }) => box.checked) ? Object.fromEntries(questions.map(({ box }) => [box.name, box.value])) : null);
  answer();
  const omitted = preview.omitted ? `, ${preview.omitted.toLocaleString("en")} not in the file and kept` : "";
  return [
    ...notes,
    ...questions.map(({ lines, text, box }) => element("div", { className: "question" },
      element("label", { className: "check" }, box, text), element("ul", { tabIndex: 0 }, lines.map((line) => element("li", {}, line))))),
    listOf(preview.added, "to add", "point"),
    listOf(preview.changed, "to change", "point"),
    listOf(preview.kept, "not imported in full", "row"),
    hint(`${counted(preview.unchanged, "point")} unchanged${omitted}.${preview.change_count ? "" : " There is nothing to import."}`),
  ].filter(Boolean);
}
