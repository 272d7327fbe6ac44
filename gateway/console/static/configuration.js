// The Configuration page: files and drafts, validation while typing, and applying a change with confirmation.

import { api, guard } from "./console.js";
import { confirmIfHealthy, draftChannel, outageText, pendingActions, pendingText, rollbackText } from "./configuration-change.js";
import { Editor } from "./configuration-editor.js";
import { showMergeDialog, showRevisions, showSecrets } from "./configuration-dialogs.js";
import { reviewAndApply } from "./configuration-review.js";
import { element } from "./elements.js";

const DEBOUNCE_MS = 600; // delay between the last keystroke and validating and saving the draft
const POLL_MS = 10000; // poll interval for changes by other users
const PENDING_POLL_MS = 1000;
const REMARKS_SHOWN = 5;
const RETRY_MS = 2000; // retry delay while the gateway is not responding

const container = document.querySelector(".editing");
const user = container.dataset.user;
const CONFIRM_HINT = "forwarded" in container.dataset
  ? "Confirming opens a new connection. This checks that the proxy can still reach the console, but not that other browsers can reach the proxy."
  : "Confirming opens a new connection to check that the console is still reachable.";
const list = document.getElementById("files");
const verdict = document.getElementById("verdict");
const review = document.getElementById("review");
const undo = document.getElementById("undo-file");
const remove = document.getElementById("delete-file");
const files = new Map(); // name → { disk, text, digest, base, readOnly }; disk null: a new file; text null: to be deleted
let faults = [];
let checks = 0;
let selections = 0;
let view = null; // the last response to GET config
let debounceTimer;
let checkTimer;
let pollTimer;
let checkDurationMs = 0; // duration of the last check; the next one is delayed by as much, so slow checks run less often
let current = null;
let secretsOf = null; // number of the revision whose secrets are to be restored
let isSaving = Promise.resolve();
let stamp = ""; // of the last edit by a form that this page has loaded; a later one must not be overwritten

/** Returns the texts of the files that are not open. */
const others = () => [...files].filter(([name, file]) => name !== current && file.text).map(([, file]) => file.text);

const editor = new Editor(document.getElementById("editor"), { api, nonce: container.dataset.nonce, changed: onEdit, others });
const pathOf = (name) => name.split("/").map(encodeURIComponent).join("/");
const isUnavailable = (error) => error.status === 0 || error.status === 503;

// Files

const isChanged = (file) => file.isLoaded && file.text !== file.disk;
const changes = () => Object.fromEntries([...files].filter(([, file]) => isChanged(file)).map(([name, file]) => [name, file.text]));
const basis = () => Object.fromEntries([...files].filter(([, file]) => isChanged(file)).map(([name, file]) => [name, file.base]));

async function load(name) {
  const file = files.get(name);
  if (file.isLoaded) return file;
  const response = await api("GET", `config/files/${pathOf(name)}`);
  if (file.isLoaded) return file; // a concurrent request finished first, and the text may have been edited since
  Object.assign(file, { disk: response.text, text: response.text, digest: response.digest, base: response.digest, isLoaded: true });
  return file;
}

async function open(name, fault = null) {
  if (!files.has(name)) return;
  const file = await load(name);
  syncFromEditor(); // includes what was typed while the file was loading
  current = name;
  document.getElementById("file-name").textContent = name;
  editor.open(name, file.text ?? "", { isReadOnly: Boolean(file.readOnly) || file.text === null || isOwnChangePending() });
  showFiles();
  showFaults();
  if (fault) editor.goTo(fault.line, fault.column);
}

/** Opens a file that the user clicked, unless they click another one while it loads. */
async function select(name, fault = null) {
  if (!files.has(name)) return;
  const number = ++selections;
  await load(name);
  if (number === selections) await open(name, fault);
}

/** Copies the editor's text to the entry of the open file. */
function syncFromEditor() {
  const file = files.get(current);
  if (file?.isLoaded && file.text !== null) file.text = editor.text;
}

function onEdit() {
  clearTimeout(debounceTimer);
  verdict.textContent = "…";
  debounceTimer = setTimeout(flushEdits, DEBOUNCE_MS);
}

function flushEdits() {
  syncFromEditor();
  showFiles();
  save();
  clearTimeout(checkTimer);
  checkTimer = setTimeout(check, checkDurationMs);
}

function showFiles() {
  const filesWithErrors = new Set(faults.filter((fault) => !fault.isWarning).map((fault) => fault.file));
  list.replaceChildren(...[...files].map(([name, file]) => {
    const marks = [file.text === null && file.isLoaded ? "deleted" : file.disk === null ? "new" : isChanged(file) ? "changed" : "", filesWithErrors.has(name) ? "errors" : ""];
    const mark = marks.filter(Boolean).join(", ");
    const button = element("button", { type: "button", "aria-current": name === current ? "true" : null, onclick: () => select(name) }, name,
      mark ? element("span", { className: filesWithErrors.has(name) ? "mark bad" : "mark" }, ` ${mark}`) : null);
    return element("li", {}, button);
  }));
  const file = files.get(current);
  undo.hidden = !file || !isChanged(file) || isOwnChangePending();
  remove.hidden = !file || file.text === null || file.disk === null || Boolean(file.readOnly) || isOwnChangePending() || current === "gateway.yaml";
  review.disabled = (!Object.keys(changes()).length && secretsOf === null) || Boolean(view?.read_only) || Boolean(view?.change);
}

document.getElementById("new-file").onclick = () => {
  const name = prompt("Name of the new file, such as devices/press.yaml")?.trim();
  if (!name) return;
  if (!files.has(name)) files.set(name, { disk: null, text: "", digest: "", base: "", isLoaded: true, readOnly: "" });
  open(name).then(flushEdits);
};

undo.onclick = async () => {
  const file = files.get(current);
  const name = current;
  if (file.disk === null) files.delete(name);
  else Object.assign(file, { text: file.disk, base: file.digest });
  current = null;
  await open(file.disk === null ? files.keys().next().value : name);
  flushEdits();
};

remove.onclick = async () => {
  const name = current;
  current = null;
  files.get(name).text = null;
  await open(name);
  flushEdits();
};

// Validation

async function check() {
  const number = ++checks;
  const startedAt = performance.now();
  try {
    const response = await api("POST", "config/check", { files: changes() });
    if (number !== checks) return;
    faults = response.warnings.map((warning) => ({ ...warning, isWarning: true }));
  } catch (error) {
    if (number !== checks) return;
    if (error.status === 503) {
      setTimeout(() => number === checks && check(), 2000);
      return;
    }
    faults = error.problem?.faults || [{ text: error.message }];
  }
  checkDurationMs = performance.now() - startedAt;
  showFaults();
  showFiles();
}

function showFaults() {
  const errors = faults.filter((fault) => !fault.isWarning).length;
  verdict.textContent = errors ? `${errors} ${errors === 1 ? "error" : "errors"}` : faults.length ? `No errors, ${faults.length} ${faults.length === 1 ? "warning" : "warnings"}` : "No errors";
  verdict.className = errors ? "bad" : "hint";
  editor.show(faults.filter((fault) => fault.file === current && fault.line));
  const errorList = document.getElementById("faults");
  errorList.hidden = !faults.length;
  errorList.replaceChildren(...faults.slice(0, 50).map((fault) => element("li", {}, element("button", {
    type: "button", className: fault.isWarning ? "uncertain" : "bad", onclick: () => select(fault.file, fault),
  }, fault.text))));
}

// Drafts: they survive a closed tab and an ended session

function save() {
  if (isOwnChangePending()) return;
  const draft = { files: changes(), based_on: basis(), stamp };
  isSaving = isSaving.then(() => api("PUT", "config/draft", draft)).then(() => draftChannel.postMessage("saved")).catch((error) => {
    notice("draft", "uncertain", `Your draft could not be saved: ${error.message}.`);
  });
}

async function openDraft() {
  const draft = view?.has_draft ? await api("GET", "config/draft").catch((error) => {
    if (isUnavailable(error)) throw error;
    return null;
  }) : null;
  stamp = draft?.stamp ?? "";
  for (const [name, text] of Object.entries(draft?.files || {})) {
    if (!files.has(name)) files.set(name, { disk: null, text, digest: "", base: "", isLoaded: true, readOnly: "" });
    const file = await load(name);
    Object.assign(file, { text, base: text === file.disk ? file.digest : draft.based_on[name] ?? "" });
  }
  return Object.keys(changes()).length;
}

/** Loads the draft again after another tab has changed it. Otherwise the next keystroke here would undo that change. */
async function reloadDraft() {
  await poll();
  const name = current;
  current = null;
  for (const [fileName, file] of files) {
    if (file.disk === null) files.delete(fileName);
    else if (file.isLoaded) Object.assign(file, { text: file.disk, base: file.digest });
  }
  await openDraft();
  await open(files.has(name) ? name : files.keys().next().value);
  check();
}

guard(() => Object.keys(changes()).length > 0);

// Changes by other users, and changes pending confirmation

const isOwnChangePending = () => view?.change?.by === user;

function schedulePoll(delayMs) {
  clearTimeout(pollTimer);
  pollTimer = setTimeout(poll, delayMs);
}

async function poll() {
  const before = view;
  try {
    view = await api("GET", "config");
    await refreshFiles();
    if (before?.change && !view.change) await onChangeEnded(before.change);
  } catch (error) {
    if (before?.change && !view.change) view = before; // the next poll handles the end of the change again
    const isRestart = view?.change?.restart_for?.length && error.status === 503;
    notice("gone", isRestart ? "uncertain" : "bad", outageText(view?.change, error));
    if (view?.change) schedulePoll(RETRY_MS);
    return;
  }
  notice("gone");
  notice("read-only", "uncertain", view.read_only && `The configuration is read-only: ${view.read_only}.`);
  showConflicts();
  showPending();
  showFiles();
  await confirmIfHealthy(view.change).catch((error) => notice("act", "bad", `${error.message}.`));
}

async function refreshFiles() {
  syncFromEditor();
  const onDisk = new Map(view.files.map((file) => [file.name, file]));
  for (const [name, { digest, read_only: readOnly }] of onDisk) {
    const file = files.get(name);
    if (!file) files.set(name, { readOnly, digest, isLoaded: false });
    else if (file.digest !== digest) await refresh(name, file, digest);
  }
  for (const [name, file] of files) {
    if (onDisk.has(name) || file.disk === null) continue;
    if (isChanged(file) && file.text !== null) Object.assign(file, { disk: null, digest: "" });
    else files.delete(name);
  }
}

/** Reloads a file that changed on disk. The editor shows the new text unless it has local edits. */
async function refresh(name, file, digest) {
  if (!file.isLoaded) {
    file.digest = digest;
    return;
  }
  const response = await api("GET", `config/files/${pathOf(name)}`);
  syncFromEditor(); // includes what was typed while the file was loading
  const wasChanged = isChanged(file);
  file.disk = response.text;
  file.digest = response.digest;
  if (wasChanged && file.text !== file.disk) return;
  Object.assign(file, { text: response.text, base: response.digest });
  if (name === current) {
    current = null;
    await open(name);
  }
}

function showConflicts() {
  const names = [...files].filter(([, file]) => isChanged(file) && file.base !== file.digest).map(([name]) => name);
  notice("conflict", "uncertain", names.length && `Another user has changed ${names.join(", ")} since you started editing.`, [
    ["Compare versions", () => showMergeDialog(names.map((name) => [name, files.get(name)]), applyMerge)],
  ]);
}

async function applyMerge(name, text, digest) {
  const file = files.get(name);
  Object.assign(file, { text, base: digest });
  if (text === null && file.disk === null) files.delete(name);
  if (name === current) {
    current = null;
    await open(files.has(name) ? name : files.keys().next().value);
  }
  showConflicts();
  flushEdits();
}

async function onChangeEnded(change) {
  if (change.restart_for.length) document.getElementById("restart-pending")?.remove();
  const wasRolledBack = view.reverted && view.reverted.applied_ms === change.applied_ms;
  if (wasRolledBack && change.by === user) await openDraft();
  showRevisions({ open: reopen });
  if (current) {
    const name = current;
    current = null;
    await open(name);
  }
  check();
}

function showPending() {
  const { change, reverted } = view;
  const actions = change ? pendingActions(change).map(([label, work]) => [label, () => act(work)]) : [];
  notice("trial", "uncertain", change && pendingText(change, CONFIRM_HINT), actions);
  notice("reverted", "uncertain", !change && reverted
    && `${rollbackText(reverted)}${reverted.by === user && Object.keys(changes()).length ? " Your edits are still in the editor." : ""}`);
  if (change) schedulePoll(PENDING_POLL_MS);
}

async function act(work) {
  try {
    await work();
    notice("act");
  } catch (error) {
    notice("act", "bad", `${error.message}.`);
  }
  await poll();
}

review.onclick = async () => {
  clearTimeout(debounceTimer);
  flushEdits();
  await isSaving;
  const showResult = async () => {
    secretsOf = null;
    await poll();
    if (current) await open(current);
  };
  const showEdits = async () => {
    await reloadDraft();
    draftChannel.postMessage("saved");
  };
  const loadDraft = async () => {
    const shown = { files: changes(), basis: basis(), secretsOf };
    const { draft_version: version } = await api("GET", "config");
    if (version && ((await api("GET", "config/draft")).stamp ?? stamp) !== stamp) throw new Error("A form has changed your draft meanwhile. Reload this page.");
    return { ...shown, version };
  };
  await reviewAndApply(loadDraft, showResult, showEdits, showResult);
};

/** Loads texts into the editor as a draft, without applying them. */
async function reopen(texts, revision = null) {
  secretsOf = revision;
  for (const [name, text] of Object.entries(texts)) {
    if (!files.has(name)) files.set(name, { disk: null, digest: "", base: "", isLoaded: true, readOnly: "" });
    Object.assign(await load(name), { text });
  }
  const name = Object.keys(texts)[0] ?? current;
  current = null;
  await open(name);
  flushEdits();
}

// Results of scans and imports

document.getElementById("find").onclick = async () => (await import("./discovery.js")).scan();
document.getElementById("import").onclick = async () => {
  if (await (await import("./import-dialog.js")).openImport("", openJobResult)) draftChannel.onmessage();
};

async function openJobResult(job) {
  history.replaceState(null, "", location.pathname); // a reload then shows the draft
  try {
    const response = await api("POST", `jobs/${job}/draft`, { files: changes() });
    const names = Object.keys(response.files);
    const more = response.remarks.length - REMARKS_SHOWN;
    const remarks = [...response.remarks.slice(0, REMARKS_SHOWN), more > 0 && `${more} more remarks are on the Jobs page`].filter(Boolean).map((remark) => ` ${remark}.`).join("");
    if (names.length) await reopen(response.files);
    notice("found", "", (names.length ? `The results are in ${names.join(" and ")}. Review them, then apply the changes.` : "Nothing new was found.") + remarks,
      [["Close", () => notice("found")]]);
  } catch (error) {
    notice("found", "bad", `${error.message}.`);
  }
}

// Notices

const notices = new Map();

/** Shows the notice of a kind, or removes it if `text` is empty. Its buttons are reused if only the text changes. */
function notice(kind, level, text = "", actions = []) {
  const existing = notices.get(kind);
  const labels = actions.map(([label]) => label).join("|");
  if (!text) {
    existing?.line.remove();
    notices.delete(kind);
  } else if (existing?.labels === labels) {
    existing.line.firstChild.textContent = text;
    existing.line.querySelectorAll("button").forEach((button, index) => { [, button.onclick] = actions[index]; });
  } else {
    existing?.line.remove();
    const buttons = actions.map(([label, run]) => element("button", { type: "button", onclick: run }, label));
    const line = element("div", { className: `notice ${level}` }, element("span", {}, text),
      buttons.length ? element("div", { className: "actions" }, buttons) : null);
    document.getElementById("notices").append(line);
    notices.set(kind, { line, labels });
  }
}

// Startup

/** Loads the file list and the user's draft, and opens the first file. Returns false if the gateway is unavailable. */
async function start() {
  try {
    await poll();
    if (!view) return false;
    await openDraft();
    showConflicts();
    showPending(); // its text depends on the draft
    await open(files.has("gateway.yaml") ? "gateway.yaml" : files.keys().next().value);
  } catch (error) {
    notice(isUnavailable(error) ? "gone" : "start", "bad", `${error.message}.`);
    return !isUnavailable(error);
  }
  return true;
}

while (!(await start())) await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
const query = new URLSearchParams(location.search);
if (query.get("found")) await openJobResult(query.get("found"));
// The editor is inert until now, because a file opened earlier would overwrite its draft with the text on disk.
container.inert = false;
container.removeAttribute("aria-busy");
if (query.get("file")) select(query.get("file"), { line: Number(query.get("line")) || 1, column: 1 });
draftChannel.onmessage = () => reloadDraft().catch((error) => notice("draft", "bad", `Your draft was changed in another tab. Reload this page: ${error.message}.`));
showRevisions({ open: reopen });
showSecrets(() => poll().then(check));
check();
setInterval(() => { if (!document.hidden && !view?.change) poll(); }, POLL_MS);
