// Exports tags as a CSV file or a workbook, and shows what importing such a table would change.

import { base } from "./console.js";
import { button, openDialog } from "./dialogs.js";
import { element } from "./elements.js";

export const counted = (count, noun) => `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
export const hint = (text) => element("p", { className: "hint" }, text);
export const notice = (level, text) => element("p", { className: `notice ${level}`, role: level === "bad" ? "alert" : null }, text);

/** Offers the tags of a device, or of all devices, for download. */
export function exportTags(device = "") {
  const status = element("div", { role: "status" });
  const download = (format) => async () => {
    status.replaceChildren(hint("Preparing the file …"));
    try {
      const response = await fetch(new URL(`api/v1/config/tags/export?${new URLSearchParams({ device, format })}`, base));
      if (!response.ok) throw new Error((await response.json()).detail);
      const href = URL.createObjectURL(await response.blob());
      element("a", { href, download: `${device ? `${device}-` : ""}tags.${format}` }).click();
      setTimeout(() => URL.revokeObjectURL(href), 60_000);
      dialog.close();
    } catch (error) {
      status.replaceChildren(notice("bad", `The export failed: ${error.message}.`));
    }
  };
  const dialog = openDialog("tag-export", device ? `Export the tags of ${device}` : "Export all tags",
    hint("One row for each tag, including the changes in your draft. You can edit the file and import it again."), status,
    element("div", { className: "dialog-actions" }, button("Cancel", () => dialog.close()), button("CSV", download("csv")), button("Excel workbook", download("xlsx"), "main")));
}

/** Returns the number of devices and tags that an import changes. */
export const changeCount = ({ devices, added, changed, missing }, isRemoving) => devices.count + added.count + changed.count + (isRemoving ? missing.count : 0);

/** Returns the nodes that show an import's changes, or its errors. */
export function previewOf(preview, isRemoving) {
  const changes = changeCount(preview, isRemoving);
  const notes = preview.notes.map((note) => notice("uncertain", note));
  if (preview.error_count) return [...errorsOf(preview), ...notes];
  return [
    ...notes,
    listOf(preview.links, "to create", "link"),
    listOf(preview.devices, "to create", "device"),
    listOf(preview.added, "to add"),
    listOf(preview.changed, "to change"),
    listOf(preview.missing, isRemoving ? "to remove" : "not in the file, kept"),
    hint(`${counted(preview.unchanged, "tag")} unchanged.${changes ? "" : " There is nothing to import."}`),
  ].filter(Boolean);
}

/** Returns a list that can be folded, or 0 if it is empty. */
export const listOf = ({ count, first }, what, noun = "tag") => count && element("details", { open: count <= 10 },
  element("summary", {}, `${counted(count, noun)} ${what}`),
  element("ul", {}, first.map((text) => element("li", {}, text)), count > first.length ? element("li", {}, `and ${(count - first.length).toLocaleString("en")} more`) : null));

/** Returns the nodes that show the errors of a table. */
export const errorsOf = (preview) => [notice("bad", `${counted(preview.error_count, "error")}. Correct the file and choose it again.`), errorTable(preview)];

function errorTable({ errors }) {
  const row = (name, ...cells) => element("tr", {}, cells.map((cell) => element(name, {}, String(cell))));
  return element("table", {}, element("thead", {}, row("th", "Row", "Column", "Error")),
    element("tbody", {}, errors.map((error) => row("td", error.row || "", error.column, error.text))));
}
