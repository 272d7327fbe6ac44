// The draft bar, which engineers see on every page, and `edit()`, through which pages change the draft.

import { confirmIfHealthy, draftChannel, isAutomatic, outageText, pendingActions, pendingText, rollbackText } from "./configuration-change.js";
import { reviewAndApply } from "./configuration-review.js";
import { api } from "./console.js";
import { ask, button, useStyles } from "./dialogs.js";
import { element } from "./elements.js";
import "./entry-buttons.js";
import { parseJson } from "./json.js";

const PENDING_POLL_MS = 500;
const RETRY_MS = 2000;
const APPLIED_SHOWN_MS = 6000;
const WATCHED = "watched change"; // in sessionStorage: the user's pending change, so that the next page can report its outcome
const SEEN_ROLLBACK = "seen rollback"; // in localStorage: the rollback after which the user has edited or discarded the draft

const user = document.body.dataset.user;
const hasEditor = Boolean(document.querySelector(".editing")); // it shows the draft and the pending change itself
const message = element("p", { role: "status" });
const actions = element("div", { className: "actions" });
const bar = element("aside", { id: "draft-bar", hidden: true, "aria-label": "Configuration changes" }, message, actions);
let change = null; // the change that is pending confirmation
let outcome = null; // { state, level, text } of the user's last change, until it is dismissed
let rollback = null; // the last rollback, if it was of this user's change
let failure = ""; // why the last button failed
let shown = {}; // { version, count } of the draft in the bar
let polls = 0;
let timer;

const announce = (name) => document.body.dispatchEvent(new CustomEvent(name));

/** Edits and validates the draft. If it is rejected, nothing is saved, and the Error has `faults`, each with its `path`. */
export async function edit(operations, secrets = {}) {
  await automaticConfirmation();
  let response;
  try {
    response = await api("POST", "config/edits", { operations, secrets, effect: false }, { parse: parseJson });
  } catch (error) {
    throw Object.assign(error, { faults: error.problem?.faults || [] });
  }
  await refreshDraft();
  return response;
}

/** Waits while this browser's change is about to be confirmed, because the draft cannot be edited until then. */
async function automaticConfirmation() {
  while (change && isAutomatic(change) && change.phase !== "restarting" && !change.problems.length && bar.dataset.state === "pending") {
    await new Promise((resolve) => setTimeout(resolve, PENDING_POLL_MS));
  }
}

/** Updates the bar, the page and the user's other tabs after the draft has changed. */
export async function refreshDraft() {
  outcome = null;
  if (rollback) localStorage.setItem(SEEN_ROLLBACK, rollback.applied_ms);
  draftChannel.postMessage("edited");
  announce("draft-changed");
  await poll();
}

/** Opens the dialog "Review and apply". */
export function review() {
  return reviewAndApply(async () => {
    const { conflicts } = await api("POST", "config/edits", { operations: [], effect: false }); // merges what has changed on disk since the draft was started
    const { draft_version: version } = await api("GET", "config"); // read first, so that it is never newer than the files
    const { files, based_on: basis } = await api("GET", "config/draft");
    return { files, basis, version, conflicts };
  }, async (applied) => {
    if (applied) sessionStorage.setItem(WATCHED, applied.applied_ms);
    draftChannel.postMessage("applied");
    if (document.querySelector("main [data-tag]")) location.reload(); // the numbers of its tags may have changed
    else await poll();
  }, refreshDraft);
}

async function discard(preface = "") {
  const { version } = shown;
  const text = `${preface}Your changes are lost. The running configuration stays as it is.`;
  let isOutdated = false;
  const act = () => api("DELETE", "config/draft", undefined, { version }).catch((error) => {
    if (error.status !== 409) throw error;
    isOutdated = true;
  });
  if (!await ask({ title: "Discard the draft?", text, label: "Discard", act })) return;
  await refreshDraft();
  if (isOutdated && shown.count) await discard(`Your draft has changed meanwhile, so nothing was discarded. It now has ${shown.count}. `);
}

async function poll() {
  if (hasEditor) return;
  clearTimeout(timer);
  const number = ++polls;
  try {
    const view = await api("GET", "config");
    const summary = view.has_draft && !view.change ? await api("GET", "config/changes") : null;
    if (number !== polls) return;
    noteChange(view);
    if (change) showPending();
    else showDraft(summary, view.draft_version);
    await confirmIfHealthy(change);
  } catch (error) {
    if (number !== polls) return;
    // Without a pending change, the banner "Not live" already reports an outage.
    if (change) show("unreachable", "uncertain", outageText(change, error));
    else if (error.status !== 0 && error.status !== 503) showUnreadable(error);
    timer = setTimeout(poll, RETRY_MS);
    return;
  }
  if (change && number === polls) timer = setTimeout(poll, PENDING_POLL_MS);
}

/** Records the pending change, or the outcome of the one that has ended. */
function noteChange(view) {
  const previous = change;
  const watched = Number(sessionStorage.getItem(WATCHED));
  ({ change } = view);
  if (change) {
    if (change.by === user) sessionStorage.setItem(WATCHED, change.applied_ms);
    return;
  }
  failure = "";
  sessionStorage.removeItem(WATCHED);
  if (previous?.restart_for.length) document.getElementById("restart-pending")?.remove();
  if (previous || watched) announce("configuration-changed");
  rollback = view.reverted?.by === user ? view.reverted : null;
  // After a crash or in another tab, this page has not watched the change.
  const isUnseen = rollback && view.has_draft && rollback.applied_ms !== Number(localStorage.getItem(SEEN_ROLLBACK));
  if (!watched) {
    if (!isUnseen) rollback = null;
  } else if (view.reverted?.applied_ms === watched) {
    outcome = { state: "rolled-back", level: "uncertain", text: rollbackText(view.reverted) };
  } else if (!view.has_draft) { // a confirmation discards the draft
    const applied = outcome = { state: "applied", level: "", text: "Your changes are applied and confirmed." };
    setTimeout(() => outcome === applied && dismiss(), APPLIED_SHOWN_MS);
  }
}

function dismiss() {
  outcome = null;
  poll();
}

function showPending() {
  const run = (work) => async () => {
    failure = await work().then(() => "", (error) => ` That failed: ${error.message}.`);
    await poll();
  };
  const isCalm = isAutomatic(change) && !change.problems.length;
  show("pending", isCalm ? "" : "uncertain", pendingText(change) + failure, pendingActions(change).map(([label, work]) => [label, run(work)]));
}

function showUnreadable(error) {
  shown = {};
  show("failed", "bad", `Your draft cannot be read: ${error.message}.`, [["Discard", () => discard()]]);
}

function showDraft(summary, version) {
  const buttons = summary ? [["Review and apply", review, "draft-review"], ["Discard", () => discard()]] : [];
  const total = summary && (summary.total || summary.files.length || summary.secrets.length); // a comment or a password changes no entry
  const count = summary && `${total.toLocaleString("en")} ${total === 1 ? "change" : "changes"}`;
  shown = { version, count };
  if (outcome) show(outcome.state, outcome.level, `${outcome.text}${summary ? " Your changes are still in the draft." : ""}`, summary ? buttons : [["Close", dismiss]]);
  else if (summary) showUnapplied(`${count} not applied yet`, summary, buttons);
  else show("none", "", "");
}

function showUnapplied(text, { conflicts }, buttons) {
  const notes = [conflicts.length && "Your draft conflicts with another change.", rollback && rollbackText(rollback)].filter(Boolean);
  show("draft", notes.length ? "uncertain" : "", notes.length ? `${text}. ${notes.join(" ")}` : text, buttons);
}

/** Shows a text with buttons, each as [label, function, id]. Buttons are kept if only the text changes, so that they keep the focus. */
function show(state, level, text, buttons = []) {
  Object.assign(bar, { hidden: !text, className: level });
  bar.dataset.state = state;
  if (message.textContent !== text) message.textContent = text;
  const labels = [change?.applied_ms, ...buttons.map(([label]) => label)].join("|"); // a button acts on the change for which it was made
  if (actions.dataset.labels === labels) return;
  actions.dataset.labels = labels;
  actions.replaceChildren(...buttons.map(([label, run, id]) => Object.assign(button(label, run, id ? "main" : null), id && { id })));
}

if (!hasEditor) {
  useStyles("draft.css");
  document.body.append(bar);
  draftChannel.onmessage = () => {
    announce("draft-changed");
    poll();
  };
  document.addEventListener("visibilitychange", () => document.hidden || poll());
  poll();
}
