// Dialogs of the Configuration page: merging two versions of a file, revision history and secrets.

import { mergeVersions } from "./configuration-merge.js";
import { api, timeText } from "./console.js";
import { button } from "./dialogs.js";
import { differences, element } from "./elements.js";

const dialog = document.getElementById("dialog");

function show(title, ...content) {
  dialog.replaceChildren(element("h2", { id: "dialog-title" }, title), ...content.filter(Boolean));
  if (!dialog.open) dialog.showModal();
}

const close = () => dialog.close();

/** Opens the merge dialog for each file that another user has also changed: see `mergeVersions`. */
export const showMergeDialog = (files, chosen) => mergeVersions(show, close, files, chosen).catch((error) => {
  show("The versions cannot be compared", element("p", { className: "notice bad" }, error.message), element("div", { className: "actions" }, button("Close", close)));
});

/** Shows the revision history. `open(texts)` loads a revision into the editor. */
export async function showRevisions({ open }) {
  const revisions = await api("GET", "config/revisions").catch(() => []);
  if (!revisions.length) return;
  const rows = revisions.map((revision, index) => element("tr", {},
    element("td", { className: "number" }, String(revision.number)), element("td", {}, timeText(revision.at_ms)),
    element("td", {}, revision.by || "edited on disk"), element("td", {}, revision.by ? revision.why : ""),
    element("td", {}, index ? button("Compare", () => compare(revision, open), "quiet") : "current")));
  document.getElementById("revisions").replaceChildren(element("table", {},
    element("thead", {}, element("tr", {}, ["Revision", "Time", "User", "Reason"].map((title, index) => element("th", index ? {} : { className: "number" }, title)), element("td"))),
    element("tbody", {}, rows)));
}

async function compare(revision, open) {
  const stored = await api("GET", `config/revisions/${revision.number}`);
  const secrets = element("input", { type: "checkbox", checked: true });
  show(`Roll back to revision ${revision.number}`, element("p", { className: "hint" }, "These files would change:"), ...differences(stored.files),
    stored.files.length ? null : element("p", {}, "The files are the same."),
    stored.secrets.length ? element("label", { className: "check" }, secrets, `Restore its secrets too: ${stored.secrets.join(", ")}`) : null,
    element("div", { className: "actions" }, button("Close", close), button("Open in editor", () => {
      close();
      open(Object.fromEntries(stored.files.map((file) => [file.name, stored.texts[file.name]])), stored.secrets.length && secrets.checked ? revision.number : null);
    }, "main")));
}

/** Lists the names of the secrets. Calls `changed()` after a secret is set or deleted. */
export async function showSecrets(changed) {
  const secrets = await api("GET", "config/secrets").catch(() => []);
  const refresh = async () => {
    await showSecrets(changed);
    changed();
  };
  const rows = secrets.map(({ name, source, changed_ms: ms }) => element("tr", {}, element("th", { scope: "row" }, name), element("td", {}, timeText(ms)),
    element("td", {}, source === "machine" ? "set by root on the machine" : button("Replace", () => showSecretDialog(name, ms, refresh), "quiet"))));
  document.getElementById("secrets").replaceChildren(
    rows.length ? element("table", {}, element("thead", {}, element("tr", {}, ["Name", "Last changed"].map((title) => element("th", {}, title)), element("td"))), element("tbody", {}, rows)) : "",
    element("p", {}, button("Add secret", () => showSecretDialog("", 0, refresh))));
}

function showSecretDialog(existingName, changedMs, onSaved) {
  const name = element("input", { name: "name", required: true, pattern: "[A-Za-z0-9_][A-Za-z0-9_.\\-]*", autocomplete: "off", autocapitalize: "none" });
  name.value = existingName;
  name.readOnly = Boolean(existingName);
  const value = element("textarea", { name: "value", rows: "3", required: true, autocomplete: "off", spellcheck: "false", className: "secret" });
  const errorNotice = element("p", { className: "notice bad", role: "alert", hidden: true });
  const run = (method, content) => async () => {
    if (method === "PUT" && !(name.reportValidity() && value.reportValidity())) return;
    try {
      await api(method, `config/secrets/${encodeURIComponent(name.value)}`, content && content(), { version: changedMs });
      close();
      await onSaved();
    } catch (error) {
      errorNotice.hidden = false;
      errorNotice.textContent = error.message;
      if (error.status === 409) await onSaved();
    }
  };
  show(existingName ? `Replace ${existingName}` : "Add secret", element("label", {}, "Name", name), element("label", {}, "Password, token or key", value), errorNotice,
    element("div", { className: "actions" }, button("Cancel", close), existingName ? button("Delete", run("DELETE")) : null,
      button("Save", run("PUT", () => ({ value: value.value })), "main")));
}
