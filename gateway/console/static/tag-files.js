// Exports tags as a CSV file or a workbook, and shows what importing such a table would change.

import { base } from "./console.js";
import { button, openDialog } from "./dialogs.js";
import { element } from "./elements.js";

export const counted = (count, noun) => `${count.toLocaleString("en")} ${count === 1 ? noun : noun.replace(/( or |$)/g, "s$1")}`;
export const hint = (text) => element("p", { className: "hint" }, text);
export const notice = (level, text) => element("p", { className: `notice ${level}`, role: level === "bad" ? "alert" : null }, text);

/** Saves an export under a name, and resolves to whether that worked. `status` shows the progress or the error. */
async function download(query, name, status) {
  status.replaceChildren(hint("Preparing the file …"));
  try {
    const response = await fetch(new URL(`api/v1/config/tags/export?${new URLSearchParams(query)}`, base));
    if (!response.ok) throw new Error((await response.json()).detail);
    const href = URL.createObjectURL(await response.blob());
    element("a", { href, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
    status.replaceChildren();
    return true;
  } catch (error) {
    status.replaceChildren(notice("bad", `The export failed: ${error.message}.`));
    return false;
  }
}

/** Returns a button that saves a workbook with the site's tags and the columns of its servers. */
export function templateButton() {
  const status = element("div", { role: "status" });
  return element("div", { className: "template" }, button("Download a template", () => download({ format: "xlsx", template: true }, "signal-list.xlsx", status), "small"),
    element("small", {}, "A workbook with your tags and the columns of your servers."), status);
}

/** Offers the tags of a device, or of all devices, for download. */
export function exportTags(device = "") {
  const status = element("div", { role: "status" });
  const save = (format) => async () => (await download({ device, format }, `${device ? `${device}-` : ""}tags.${format}`, status)) && dialog.close();
  const dialog = openDialog("tag-export", device ? `Export the tags of ${device}` : "Export all tags",
    hint("One row for each tag, including the changes in your draft. You can edit the file and import it again."), status,
    element("div", { className: "dialog-actions" }, button("Cancel", () => dialog.close()), button("CSV", save("csv")), button("Excel workbook", save("xlsx"), "main")));
}

/**
 * Returns the nodes that show an import's changes, or its errors. `onAnswer(answers)` gets the query parameters with which
 * the table can be saved, or null while something is not confirmed.
 */
export function previewOf(preview, isRemoving, onAnswer) {
  const notes = preview.notes.map((note) => notice("uncertain", note));
  if (preview.error_count) return [notice("bad", `${counted(preview.error_count, "error")}. Correct the file and choose it again.`), errorTable(preview), ...notes];
  const questions = [
    [preview.moves, "moves", "accept", `Move ${counted(preview.moves.length, "point")}. The clients must be changed too.`],
    [preview.outputs, "confirm_outputs", "true", `Allow ${counted(preview.outputs.length, "change")} to commands or expressions, which can operate equipment or invert a signal.`],
  ].filter(([lines]) => lines.length).map(([lines, name, value, text]) => ({ lines, text, box: element("input", { type: "checkbox", name, value, onchange: () => answer() }) }));
  const answer = () => onAnswer(preview.change_count && questions.every(({ box }) => box.checked) ? Object.fromEntries(questions.map(({ box }) => [box.name, box.value])) : null);
  answer();
  const omitted = preview.omitted ? `, ${counted(preview.omitted, "point")} not in the file and kept` : "";
  return [
    ...notes,
    ...questions.map(({ lines, text, box }) => element("div", { className: "question" },
      element("label", { className: "check" }, box, text), element("ul", { tabIndex: 0 }, lines.map((line) => element("li", {}, line))))),
    listOf(preview.links, "to create", "link"),
    listOf(preview.devices, "to create", "device"),
    listOf(preview.added, "to add", "tag or point"),
    listOf(preview.changed, "to change", "tag or point"),
    listOf(preview.kept, "not imported in full", "row"),
    listOf(preview.missing, isRemoving ? "to remove" : "not in the file, kept", "tag"),
    hint(`${counted(preview.unchanged, "tag or point")} unchanged${omitted}.${preview.change_count ? "" : " There is nothing to import."}`),
  ].filter(Boolean);
}

/** Returns a list that can be folded, or 0 if it is empty. */
const listOf = ({ count, first }, what, noun) => count && element("details", { open: count <= 10 },
  element("summary", {}, `${counted(count, noun)} ${what}`),
  element("ul", {}, first.map((text) => element("li", {}, text)), count > first.length ? element("li", {}, `and ${(count - first.length).toLocaleString("en")} more`) : null));

function errorTable({ errors }) {
  const row = (name, ...cells) => element("tr", {}, cells.map((cell) => element(name, {}, String(cell))));
  return element("table", {}, element("thead", {}, row("th", "Row", "Column", "Error")),
    element("tbody", {}, errors.map((error) => row("td", error.row || "", error.column, error.text))));
}
