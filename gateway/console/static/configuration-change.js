// A configuration change that is pending confirmation: its texts, its buttons, and the automatic confirmation.
// The draft bar and the editor share this module.

import { api, timeText } from "./console.js";

const CONNECTIONS_MAX = 40; // most connections that a browser or proxy is assumed to keep open
const AWAITED_SHOWN = 5;
const AUTOMATIC = `confirm ${document.body.dataset.user}`; // in localStorage, so that it survives a page change
const APPLY_MS = 120000; // how long a request to apply may take

/** Tells the user's other tabs that the draft has changed. */
export const draftChannel = new BroadcastChannel(`draft ${document.body.dataset.user}`);

/** Applies a change and returns its state. With `confirms`, this browser confirms it once nothing is worse than before. */
export async function applyChange(content, confirms) {
  // Stored before the request, because the user may leave the page before the response arrives.
  if (confirms) localStorage.setItem(AUTOMATIC, JSON.stringify({ files: Object.keys(content.files), sentAt: Date.now() }));
  else localStorage.removeItem(AUTOMATIC);
  try {
    const change = await api("POST", "config/apply", content);
    if (confirms) localStorage.setItem(AUTOMATIC, JSON.stringify({ appliedMs: change?.applied_ms }));
    return change;
  } catch (error) {
    if (error.status) localStorage.removeItem(AUTOMATIC);
    throw error;
  }
}

/** Returns whether this browser applied the change and is to confirm it. */
export function isAutomatic(change) {
  const stored = JSON.parse(localStorage.getItem(AUTOMATIC) || "null");
  if (!stored || change.by !== document.body.dataset.user) return false;
  if (stored.files && Date.now() - stored.sentAt < APPLY_MS && change.files.every((name) => stored.files.includes(name) || name.startsWith("secret "))) {
    localStorage.setItem(AUTOMATIC, JSON.stringify({ appliedMs: change.applied_ms }));
    return true;
  }
  return stored.appliedMs === change.applied_ms;
}

/** Confirms this browser's change if nothing is worse. The gateway commits it only when every check has passed. */
export async function confirmIfHealthy(change) {
  if (!change || !isAutomatic(change) || change.is_confirmed || change.phase !== "observing" || change.problems.length) return;
  try {
    await confirmChange(change, {});
  } catch (error) {
    if (error.status !== 409) throw error; // 409: another tab was first
  }
}

/** Confirms over a new connection. The console closes each older connection that is used, so retry until the browser opens one. */
async function confirmChange(change, content) {
  for (let left = CONNECTIONS_MAX; ; left -= 1) {
    try {
      await api("POST", "config/confirm", content, { version: change.applied_ms });
      return;
    } catch (error) {
      if (error.problem?.field !== "connection" || left === 0) throw error;
    }
  }
}

/** Describes a pending change. `hint` explains the Confirm button. */
export function pendingText(change, hint = "") {
  const isOwn = isAutomatic(change);
  const head = isOwn && !change.problems.length ? "Applying your changes."
    : `A configuration change by ${change.by} is pending confirmation${change.why && `: ${change.why}`}.`;
  if (change.phase === "rolling back") return `${head} Rolling back to the previous configuration …`;
  if (change.phase === "restarting") return `${head} The gateway is restarting to apply the changes to ${change.restart_for.join(", ")} …`;
  const waiting = change.awaited.length && `Waiting: ${change.awaited.slice(0, AWAITED_SHOWN).join("; ")}.`;
  if (isOwn && !change.problems.length) return `${head} ${waiting || "Checking that everything still works …"}`;
  const left = `${Math.floor(change.left_s / 60)}:${String(change.left_s % 60).padStart(2, "0")}`;
  const isAccepted = isOwn || change.is_confirmed;
  return [
    head,
    change.problems.length && `New problems: ${change.problems.join("; ")}.`,
    `The new configuration rolls back in ${left}${isAccepted ? "" : " unless you confirm it"}.`,
    waiting,
    isAccepted ? "It is kept if everything works as before by then." : hint,
  ].filter(Boolean).join(" ");
}

/** Returns the buttons of a pending change, each as [label, async function]. */
export function pendingActions(change) {
  if (change.phase !== "observing") return [];
  const canOverride = change.problems.length || (change.is_confirmed && change.awaited.length);
  return [
    !change.is_confirmed && !isAutomatic(change) && ["Confirm", () => confirmChange(change, {})],
    canOverride && ["Confirm anyway", () => confirmChange(change, { anyway: true })],
    ["Roll back", () => api("POST", "config/rollback", {}, { version: change.applied_ms })],
  ].filter(Boolean);
}

/** Describes a rollback. */
export function rollbackText({ by, applied_ms: appliedMs, why, aside }) {
  const savedEdits = aside?.length ? ` Edits made on disk during the confirmation period were saved in ${aside.join(", ")}.` : "";
  return `The configuration that ${by} applied at ${timeText(appliedMs)} was rolled back: ${why}.${savedEdits}`;
}

/** Describes why the state of a change cannot be read. `change` is its last known state, or null. */
export function outageText(change, error) {
  if (change?.restart_for.length && error.status === 503) return "The gateway is restarting …";
  return `${error.message}.${change ? " If the new configuration gives the console another address, open that address and confirm it there." : ""}`;
}
