// Before something is taken over: what changes and restarts; two versions of a file; configurations of before.

import { mergeVersions } from "./configuration-merge.js";
import { api, timeText } from "./console.js";
import { differences, element } from "./elements.js";

const dialog = document.getElementById("dialog");

function show(title, ...content) {
  dialog.replaceChildren(element("h2", { id: "dialog-title" }, title), ...content.filter(Boolean));
  if (!dialog.open) dialog.showModal();
}

const button = (label, onclick, className = null) => element("button", { type: "button", className, onclick }, label);
const close = () => dialog.close();

const tags = (count) => `${count} ${count === 1 ? "tag" : "tags"}`;

function effects({ restarts, begins, ends, at_next_start: later, tags_new: added, tags_gone: gone }) {
  const lines = [
    restarts.length && `Reconnects: ${restarts.join(", ")}.`,
    begins.length && `New: ${begins.join(", ")}.`,
    ends.length && `Removed: ${ends.join(", ")}.`,
    added && `${tags(added)} more.`,
    gone && `${tags(gone)} fewer.`,
  ].filter(Boolean);
  if (later.length) {
    return element("div", {}, element("p", { className: "notice uncertain" }, `The gateway restarts to try the changes to ${later.join(", ")}. `
      + "All connections are interrupted meanwhile. If it cannot start, it returns to the previous configuration."),
    element("ul", {}, lines.map((line) => element("li", {}, line))));
  }
  return element("ul", {}, (lines.length ? lines : ["No connection is interrupted."]).map((line) => element("li", {}, line)));
}

/** Show what changes, and take it over if somebody says so. */
export async function askToApply({ files, basis, secretsOf = null }, applied) {
  show("What changes", element("p", { className: "hint" }, "Checking …"));
  let found;
  try {
    found = await api("POST", "config/diff", { files });
  } catch (error) {
    show("This cannot be applied", element("p", { className: "notice bad" }, error.message), element("div", { className: "actions" }, button("Close", close)));
    return;
  }
  const why = element("input", { name: "why", maxlength: "500", autocomplete: "off" });
  const within = element("select", { name: "within" }, [[120, "2 minutes"], [300, "5 minutes"], [900, "15 minutes"], [3600, "an hour"]]
    .map(([seconds, text]) => element("option", { value: String(seconds) }, text)));
  const said = element("p", { className: "notice bad", role: "alert", hidden: true });
  const apply = button(found.effect?.at_next_start.length ? "Apply and restart" : "Apply on trial", async () => {
    apply.disabled = true;
    try {
      await api("POST", "config/apply", { files, based_on: basis, secrets_of: secretsOf, why: why.value.trim(), confirm_s: Number(within.value) });
      close();
    } catch (error) {
      said.hidden = false;
      said.textContent = error.message;
      apply.disabled = false;
      if (error.status !== 409) return;
      close();
    }
    await applied();
  }, "main");
  apply.disabled = found.faults.length > 0;
  show("What changes", ...differences(found.files),
    secretsOf === null ? null : element("p", {}, `Secrets are restored as they were in configuration ${secretsOf}.`),
    found.faults.length ? element("p", { className: "notice bad" }, `It has faults, the first: ${found.faults[0].text}`) : effects(found.effect),
    element("label", {}, "Reason for the change", why),
    element("label", {}, "Unless it is kept, roll back to the previous configuration after ", within),
    said, element("div", { className: "actions" }, button("Cancel", close), apply));
}

/** For each file that somebody else has changed too: see `mergeVersions`. */
export const askWhichVersion = (files, chosen) => mergeVersions(show, close, files, chosen).catch((error) => {
  show("The versions cannot be compared", element("p", { className: "notice bad" }, error.message), element("div", { className: "actions" }, button("Close", close)));
});

/** The table of configurations of before. `open(texts)` puts one into the editor. */
export async function showRevisions({ open }) {
  const revisions = await api("GET", "config/revisions").catch(() => []);
  if (!revisions.length) return;
  const rows = revisions.map((revision, index) => element("tr", {},
    element("td", { className: "number" }, String(revision.number)), element("td", {}, timeText(revision.at_ms)),
    element("td", {}, revision.by || "by hand"), element("td", {}, revision.by ? revision.why : ""),
    element("td", {}, index ? button("Compare", () => compare(revision, open), "quiet") : "now")));
  document.getElementById("revisions").replaceChildren(element("table", {},
    element("thead", {}, element("tr", {}, ["Number", "Time", "Who", "Why"].map((title, index) => element("th", index ? {} : { className: "number" }, title)), element("td"))),
    element("tbody", {}, rows)));
}

async function compare(revision, open) {
  const found = await api("GET", `config/revisions/${revision.number}`);
  const secrets = element("input", { type: "checkbox", checked: true });
  show(`Roll back to configuration ${revision.number}`, element("p", { className: "hint" }, "What would change on disk:"), ...differences(found.files),
    found.files.length ? null : element("p", {}, "The files are the same."),
    found.secrets.length ? element("label", { className: "check" }, secrets, `Restore its secrets too: ${found.secrets.join(", ")}`) : null,
    element("div", { className: "actions" }, button("Close", close), button("Open in the editor", () => {
      close();
      open(Object.fromEntries(found.files.map((file) => [file.name, found.texts[file.name]])), found.secrets.length && secrets.checked ? revision.number : null);
    }, "main")));
}

/** Names of secrets. `changed()` is called when one is another. */
export async function showSecrets(changed) {
  const secrets = await api("GET", "config/secrets").catch(() => []);
  const again = async () => {
    await showSecrets(changed);
    changed();
  };
  const rows = secrets.map(({ name, source, changed_ms: ms }) => element("tr", {}, element("th", { scope: "row" }, name), element("td", {}, timeText(ms)),
    element("td", {}, source === "machine" ? "set on the machine, by root" : button("Replace", () => askSecret(name, again), "quiet"))));
  document.getElementById("secrets").replaceChildren(
    rows.length ? element("table", {}, element("thead", {}, element("tr", {}, ["Name", "Set"].map((title) => element("th", {}, title)), element("td"))), element("tbody", {}, rows)) : "",
    element("p", {}, button("Set a secret", () => askSecret("", again))));
}

function askSecret(known, again) {
  const name = element("input", { name: "name", required: true, pattern: "[A-Za-z0-9_][A-Za-z0-9_.\\-]*", autocomplete: "off", autocapitalize: "none" });
  name.value = known;
  name.readOnly = Boolean(known);
  const value = element("textarea", { name: "value", rows: "3", required: true, autocomplete: "off", spellcheck: "false", className: "secret" });
  const said = element("p", { className: "notice bad", role: "alert", hidden: true });
  const run = (method, content) => async () => {
    if (method === "PUT" && !(name.reportValidity() && value.reportValidity())) return;
    try {
      await api(method, `config/secrets/${encodeURIComponent(name.value)}`, content && content());
      close();
      await again();
    } catch (error) {
      said.hidden = false;
      said.textContent = error.message;
    }
  };
  show(known ? `Replace ${known}` : "Set a secret", element("label", {}, "Name", name), element("label", {}, "Password, token or key", value), said,
    element("div", { className: "actions" }, button("Cancel", close), known ? button("Delete", run("DELETE")) : null,
      button("Set", run("PUT", () => ({ value: value.value })), "main")));
}
