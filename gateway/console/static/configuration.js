// The page Configuration: files and drafts, faults while typing, and applying on trial.

import { api, guard, timeText } from "./console.js";
import { Editor } from "./configuration-editor.js";
import { askToApply, askWhichVersion, showRevisions, showSecrets } from "./configuration-dialogs.js";
import { element } from "./elements.js";

const PAUSE_MS = 600; // after typing, before it is checked and kept as a draft
const LOOK_MS = 10000; // for what others change
const TRIAL_MS = 1000;
const CONNECTIONS_MAX = 40; // that a browser or a proxy may have kept open
const REMARKS_SHOWN = 5;
const LOOK_AGAIN_MS = 2000; // while the gateway does not answer

const place = document.querySelector(".editing");
const user = place.dataset.user;
const PROVES = "forwarded" in place.dataset
  ? " Keep uses a new connection. This shows that the proxy still reaches the console, but not that other browsers reach the proxy."
  : " Keep uses a new connection, which shows that the console can still be reached.";
const list = document.getElementById("files");
const verdict = document.getElementById("verdict");
const review = document.getElementById("review");
const undo = document.getElementById("undo-file");
const remove = document.getElementById("delete-file");
const files = new Map(); // name → { disk, text, digest, base, readOnly }; disk null: a new file; text null: to be deleted
let faults = [];
let checks = 0;
let view = null; // as GET config says
let pause;
let checking;
let checkTook = 0; // ms: where it takes long it is not done with every word
let current = null;
let secretsOf = null; // number of an earlier configuration whose secrets are to come back
let isSaving = Promise.resolve();

/** Texts of the files that are not open. */
const others = () => [...files].filter(([name, file]) => name !== current && file.text).map(([, file]) => file.text);

const editor = new Editor(document.getElementById("editor"), { api, nonce: place.dataset.nonce, changed: typed, others });
const pathOf = (name) => name.split("/").map(encodeURIComponent).join("/");

// Files

const isChanged = (file) => file.isLoaded && file.text !== file.disk;
const changes = () => Object.fromEntries([...files].filter(([, file]) => isChanged(file)).map(([name, file]) => [name, file.text]));
const basis = () => Object.fromEntries([...files].filter(([, file]) => isChanged(file)).map(([name, file]) => [name, file.base]));

async function load(name) {
  const file = files.get(name);
  if (file.isLoaded) return file;
  const found = await api("GET", `config/files/${pathOf(name)}`);
  Object.assign(file, { disk: found.text, text: found.text, digest: found.digest, base: found.digest, isLoaded: true });
  return file;
}

async function open(name, fault = null) {
  if (!files.has(name)) return;
  take();
  const file = await load(name);
  current = name;
  document.getElementById("file-name").textContent = name;
  editor.open(name, file.text ?? "", { isReadOnly: Boolean(file.readOnly) || file.text === null || isOnTrial() });
  showFiles();
  showFaults();
  if (fault) editor.goTo(fault.line, fault.column);
}

/** What stands in the editor is the text of its file. */
function take() {
  const file = files.get(current);
  if (file?.isLoaded && file.text !== null) file.text = editor.text;
}

function typed() {
  clearTimeout(pause);
  verdict.textContent = "…";
  pause = setTimeout(settle, PAUSE_MS);
}

function settle() {
  take();
  showFiles();
  save();
  clearTimeout(checking);
  checking = setTimeout(check, checkTook);
}

function showFiles() {
  const wrong = new Set(faults.filter((fault) => !fault.isWarning).map((fault) => fault.file));
  list.replaceChildren(...[...files].map(([name, file]) => {
    const words = [file.text === null && file.isLoaded ? "deleted" : file.disk === null ? "new" : isChanged(file) ? "changed" : "", wrong.has(name) ? "faults" : ""];
    const mark = words.filter(Boolean).join(", ");
    const button = element("button", { type: "button", "aria-current": name === current ? "true" : null, onclick: () => open(name) }, name,
      mark ? element("span", { className: wrong.has(name) ? "mark bad" : "mark" }, ` ${mark}`) : null);
    return element("li", {}, button);
  }));
  const file = files.get(current);
  undo.hidden = !file || !isChanged(file) || isOnTrial();
  remove.hidden = !file || file.text === null || file.disk === null || Boolean(file.readOnly) || isOnTrial() || current === "gateway.yaml";
  review.disabled = (!Object.keys(changes()).length && secretsOf === null) || Boolean(view?.read_only) || Boolean(view?.change);
}

document.getElementById("new-file").onclick = () => {
  const name = prompt("Name of the new file, such as devices/press.yaml")?.trim();
  if (!name) return;
  if (!files.has(name)) files.set(name, { disk: null, text: "", digest: "", base: "", isLoaded: true, readOnly: "" });
  open(name).then(settle);
};

undo.onclick = async () => {
  const file = files.get(current);
  const name = current;
  if (file.disk === null) files.delete(name);
  else Object.assign(file, { text: file.disk, base: file.digest });
  current = null;
  await open(file.disk === null ? files.keys().next().value : name);
  settle();
};

remove.onclick = async () => {
  const name = current;
  current = null;
  files.get(name).text = null;
  await open(name);
  settle();
};

// Faults

async function check() {
  const number = ++checks;
  const began = performance.now();
  try {
    const found = await api("POST", "config/check", { files: changes() });
    if (number !== checks) return;
    faults = found.warnings.map((one) => ({ ...one, isWarning: true }));
  } catch (error) {
    if (number !== checks) return;
    if (error.status === 503) {
      setTimeout(() => number === checks && check(), 2000);
      return;
    }
    faults = error.problem?.faults || [{ text: error.message }];
  }
  checkTook = performance.now() - began;
  showFaults();
  showFiles();
}

function showFaults() {
  const errors = faults.filter((fault) => !fault.isWarning).length;
  verdict.textContent = errors ? `${errors} ${errors === 1 ? "fault" : "faults"}` : faults.length ? `No faults, ${faults.length} to look at` : "No faults";
  verdict.className = errors ? "bad" : "hint";
  editor.show(faults.filter((fault) => fault.file === current && fault.line));
  const places = document.getElementById("faults");
  places.hidden = !faults.length;
  places.replaceChildren(...faults.slice(0, 50).map((fault) => element("li", {}, element("button", {
    type: "button", className: fault.isWarning ? "uncertain" : "bad", onclick: () => open(fault.file, fault),
  }, fault.text))));
}

// Drafts: they survive a closed tab and an ended session

function save() {
  if (isOnTrial()) return;
  const draft = { files: changes(), based_on: basis() };
  isSaving = isSaving.then(() => api("PUT", "config/draft", draft)).catch((error) => {
    notice("draft", "uncertain", `What you type is not kept: ${error.message}.`);
  });
}

async function openDraft() {
  const draft = view?.has_draft ? await api("GET", "config/draft").catch(() => null) : null;
  for (const [name, text] of Object.entries(draft?.files || {})) {
    if (!files.has(name)) files.set(name, { disk: null, text, digest: "", base: "", isLoaded: true, readOnly: "" });
    const file = await load(name);
    Object.assign(file, { text, base: text === file.disk ? file.digest : draft.based_on[name] ?? "" });
  }
  return Object.keys(changes()).length;
}

guard(() => Object.keys(changes()).length > 0);

// What others do, and what is on trial

const isOnTrial = () => view?.change?.by === user;

async function look() {
  const before = view;
  try {
    view = await api("GET", "config");
  } catch (error) {
    const isRestart = view?.change?.restart_for?.length && error.status === 503;
    const moved = view?.change ? " If the new configuration gives the console another address, open that address and keep it there." : "";
    notice("gone", isRestart ? "uncertain" : "bad", isRestart ? "The gateway is restarting …" : `${error.message}.${moved}`);
    if (view?.change) setTimeout(look, LOOK_AGAIN_MS);
    return;
  }
  notice("gone");
  take();
  const there = new Map(view.files.map((file) => [file.name, file]));
  for (const [name, { digest, read_only: readOnly }] of there) {
    const file = files.get(name);
    if (!file) files.set(name, { readOnly, digest, isLoaded: false });
    else if (file.digest !== digest) await refresh(name, file, digest);
  }
  for (const [name, file] of files) {
    if (there.has(name) || file.disk === null) continue;
    if (isChanged(file) && file.text !== null) Object.assign(file, { disk: null, digest: "" });
    else files.delete(name);
  }
  notice("read-only", "uncertain", view.read_only && `Nothing can be applied here: ${view.read_only}.`);
  if (before?.change && !view.change) await ended(before.change);
  showConflicts();
  showTrial();
  showFiles();
}

/** Somebody has changed it. Who has not typed anything sees the new text. */
async function refresh(name, file, digest) {
  const wasChanged = isChanged(file);
  file.digest = digest;
  if (!file.isLoaded) return;
  const found = await api("GET", `config/files/${pathOf(name)}`);
  file.disk = found.text;
  file.digest = found.digest;
  if (wasChanged && file.text !== file.disk) return;
  Object.assign(file, { text: found.text, base: found.digest });
  if (name === current) {
    current = null;
    await open(name);
  }
}

function showConflicts() {
  const names = [...files].filter(([, file]) => isChanged(file) && file.base !== file.digest).map(([name]) => name);
  notice("conflict", "uncertain", names.length && `Somebody else has changed ${names.join(", ")} since you began.`, [
    ["Compare the versions", () => askWhichVersion(names.map((name) => [name, files.get(name)]), settleVersions)],
  ]);
}

async function settleVersions(name, text, digest) {
  const file = files.get(name);
  Object.assign(file, { text, base: digest });
  if (text === null && file.disk === null) files.delete(name);
  if (name === current) {
    current = null;
    await open(files.has(name) ? name : files.keys().next().value);
  }
  showConflicts();
  settle();
}

async function ended(change) {
  if (change.restart_for.length) document.getElementById("restart-pending")?.remove();
  const went = view.reverted && view.reverted.applied_ms === change.applied_ms;
  if (went && change.by === user) await openDraft();
  showRevisions({ open: reopen });
  if (current) {
    const name = current;
    current = null;
    await open(name);
  }
  check();
}

function trialText(change) {
  const head = `A configuration by ${change.by} is on trial${change.why && `: ${change.why}`}.`;
  if (change.phase === "rolling back") return `${head} Rolling back to the previous configuration …`;
  if (change.phase === "restarting") return `${head} The gateway restarts to try the changes to ${change.restart_for.join(", ")} …`;
  const left = `${Math.floor(change.left_s / 60)}:${String(change.left_s % 60).padStart(2, "0")}`;
  return [
    head,
    `The previous configuration returns in ${left}.`,
    change.problems.length && `Worse than before: ${change.problems.join("; ")}.`,
    change.awaited.length && `Waiting: ${change.awaited.slice(0, REMARKS_SHOWN).join("; ")}.`,
    change.is_confirmed ? "It is confirmed, and is kept as soon as everything works as before." : PROVES.trim(),
  ].filter(Boolean).join(" ");
}

function trialActions(change) {
  if (change.phase !== "observing") return [];
  const hasDoubts = change.problems.length || (change.is_confirmed && change.awaited.length);
  return [
    !change.is_confirmed && ["Keep", () => act(() => confirm({}))],
    hasDoubts && ["Keep anyway", () => act(() => confirm({ anyway: true }))],
    ["Roll back", () => act(() => api("POST", "config/rollback", {}))],
  ].filter(Boolean);
}

function showTrial() {
  const { change, reverted } = view;
  notice("trial", "uncertain", change && trialText(change), change ? trialActions(change) : []);
  const aside = reverted?.aside?.length ? ` Edits made by hand during the trial are in ${reverted.aside.join(", ")}.` : "";
  notice("reverted", "uncertain", !change && reverted && `The configuration that ${reverted.by} applied at ${timeText(reverted.applied_ms)} `
    + `was rolled back: ${reverted.why}.${aside}${reverted.by === user && Object.keys(changes()).length ? " Your text is still here." : ""}`);
  if (change) setTimeout(look, TRIAL_MS);
}

/** Over a new connection: the console closes each older one that this is sent over, until the browser opens one. */
async function confirm(content) {
  for (let left = CONNECTIONS_MAX; ; left -= 1) {
    try {
      await api("POST", "config/confirm", content);
      return;
    } catch (error) {
      if (error.problem?.field !== "connection" || left === 0) throw error;
    }
  }
}

async function act(work) {
  try {
    await work();
    notice("act");
  } catch (error) {
    notice("act", "bad", `${error.message}.`);
  }
  await look();
}

review.onclick = async () => {
  clearTimeout(pause);
  settle();
  await isSaving;
  await askToApply({ files: changes(), basis: basis(), secretsOf }, async () => {
    secretsOf = null;
    await look();
    if (current) await open(current);
  });
};

/** Another configuration in the editor: nothing is taken over yet. */
async function reopen(texts, revision = null) {
  secretsOf = revision;
  for (const [name, text] of Object.entries(texts)) {
    if (!files.has(name)) files.set(name, { disk: null, digest: "", base: "", isLoaded: true, readOnly: "" });
    Object.assign(await load(name), { text });
  }
  const name = Object.keys(texts)[0] ?? current;
  current = null;
  await open(name);
  settle();
}

// What a scan or an import has found

document.getElementById("find").onclick = async () => (await import("./discovery.js")).scan();
document.getElementById("import").onclick = async () => (await import("./discovery.js")).importFile();

async function openFound(job) {
  history.replaceState(null, "", location.pathname); // a page that is loaded again shows the draft
  try {
    const found = await api("POST", `jobs/${job}/draft`, { files: changes() });
    const names = Object.keys(found.files);
    const more = found.remarks.length - REMARKS_SHOWN;
    const remarks = [...found.remarks.slice(0, REMARKS_SHOWN), more > 0 && `${more} more remarks are on the page Jobs`].filter(Boolean).map((one) => ` ${one}.`).join("");
    if (names.length) await reopen(found.files);
    notice("found", "", (names.length ? `What was found is in ${names.join(" and ")}. Look through it, then apply it.` : "Nothing new was found.") + remarks,
      [["Close", () => notice("found")]]);
  } catch (error) {
    notice("found", "bad", `${error.message}.`);
  }
}

// Notices

const notices = new Map();

/** One line of a kind; without a text it goes. Its buttons stay where they are while only the text changes. */
function notice(kind, level, text = "", actions = []) {
  const known = notices.get(kind);
  const labels = actions.map(([label]) => label).join("|");
  if (!text) {
    known?.line.remove();
    notices.delete(kind);
  } else if (known?.labels === labels) {
    known.line.firstChild.textContent = text;
  } else {
    known?.line.remove();
    const buttons = actions.map(([label, run]) => element("button", { type: "button", onclick: run }, label));
    const line = element("div", { className: `notice ${level}` }, element("span", {}, text),
      buttons.length ? element("div", { className: "actions" }, buttons) : null);
    document.getElementById("notices").append(line);
    notices.set(kind, { line, labels });
  }
}

// Begin

await look();
await openDraft();
showConflicts();
await open(files.has("gateway.yaml") ? "gateway.yaml" : files.keys().next().value);
const job = new URLSearchParams(location.search).get("found");
if (job) await openFound(job);
showRevisions({ open: reopen });
showSecrets(() => look().then(check));
check();
setInterval(() => { if (!document.hidden && !view?.change) look(); }, LOOK_MS);
