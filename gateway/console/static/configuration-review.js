// The dialog "Review and apply": the effect of a draft, its diff, and the Apply button. The draft bar and the editor share it.

import { adviceNodes } from "./advice.js";
import { applyChange } from "./configuration-change.js";
import { api, base } from "./console.js";
import { button, openDialog, useStyles } from "./dialogs.js";
import { differences, element, richText } from "./elements.js";

const TIMEOUTS = [[120, "2 minutes"], [300, "5 minutes"], [900, "15 minutes"], [3600, "1 hour"]];
const WARNINGS_SHOWN = 5;
const ITEMS_SHOWN = 200;
const ITEMS_OPEN = 3; // a note with more items is collapsed

/** Returns the URL of the editor, at a line of a file. */
export const editorUrl = ({ file, line } = {}) => new URL(`configuration${file ? `?${new URLSearchParams({ file, line: line || 1 })}` : ""}`, base).href;

const isBlocking = ({ impact }) => impact === "blocked";

function itemList(items) {
  const lines = items.slice(0, ITEMS_SHOWN).map((item) => element("li", {}, richText(item)));
  if (items.length > ITEMS_SHOWN) lines.push(element("li", {}, `and ${items.length - ITEMS_SHOWN} more`));
  return items.length ? element("ul", { className: "items", tabindex: "0" }, lines) : null;
}

/** An ambiguous edit, with a button for each answer. */
function question(entry, answer) {
  const { names, addresses } = entry.answers;
  const failure = element("p", { role: "alert", hidden: true });
  const choice = (label, uids, effect) => element("p", {},
    button(label, () => answer(uids).catch((error) => Object.assign(failure, { hidden: false, textContent: error.message }))), ` ${effect}`);
  return element("div", { className: `notice consequence ${isBlocking(entry) ? "bad" : "uncertain"}` }, element("div", {},
    element("strong", {}, "Did you change names or addresses?"),
    element("p", {}, richText(entry.summary)), itemList(Object.keys(names)),
    choice("I changed the addresses", addresses, "Each name is still the same signal."),
    choice("I changed the names", names, "Each address is still the same signal."), failure));
}

/** An entry of the change plan that needs attention. */
function consequence(entry) {
  const { subject, summary, items = [], remedy } = entry;
  return element("div", { className: `notice consequence ${isBlocking(entry) ? "bad" : "uncertain"}` }, element("div", {},
    element("strong", {}, isBlocking(entry) ? `${subject}: this change cannot be applied` : subject),
    element("p", {}, richText(summary)), itemList(items), remedy ? element("p", {}, adviceNodes(remedy)) : null));
}

function note({ summary, items = [], remedy = "" }) {
  const text = richText(`${summary} ${remedy}`.trim());
  return items.length ? element("details", { open: items.length <= ITEMS_OPEN }, element("summary", {}, text), itemList(items)) : text;
}

function effects({ restarts, begins, ends, at_next_start: needsRestart, plan = [] }, answer) {
  const serious = plan.filter(({ impact }) => impact !== "note");
  const lines = [
    restarts.length && `Reconnects: ${restarts.join(", ")}.`,
    begins.length && `New: ${begins.join(", ")}.`,
    ends.length && `Removed: ${ends.join(", ")}.`,
    ...plan.filter(({ impact }) => impact === "note").map(note),
    !restarts.length && !ends.length && !needsRestart.length && !plan.some(({ subject }) => subject === "sessions") && "No connection is interrupted.",
  ].filter(Boolean);
  return [
    serious.length && element("div", {}, serious.map((entry) => (entry.answers ? question(entry, answer) : consequence(entry)))),
    needsRestart.length && element("p", { className: "notice uncertain" }, `The gateway restarts to apply the changes to ${needsRestart.join(", ")}. `
      + "All connections are interrupted meanwhile. If it cannot start, it rolls back to the previous configuration."),
    lines.length && element("ul", { className: "effects" }, lines.map((line) => element("li", {}, line))),
  ];
}

function warnings(faults) {
  if (!faults.length) return null;
  return element("details", { className: "warnings", open: true }, element("summary", {}, faults.length === 1 ? "1 warning" : `${faults.length} warnings`),
    faults.slice(0, WARNINGS_SHOWN).map((fault) => element("p", { className: "notice uncertain" }, element("span", {}, richText(fault.text)))),
    faults.length > WARNINGS_SHOWN ? element("p", { className: "hint" }, "The editor lists all of them.") : null);
}

function conflictNotice(files) {
  return element("p", { className: "notice bad", role: "alert" },
    element("span", {}, `Someone else has changed the same part of ${files.join(", ")} since you edited it. Your draft is kept, but cannot be applied yet. `,
      element("a", { href: editorUrl({ file: files[0] }) }, "Compare the versions in the editor")));
}

function optionFields() {
  return {
    reason: element("input", { name: "why", maxlength: "500", autocomplete: "off" }),
    timeout: element("select", { name: "within" }, TIMEOUTS.map(([seconds, text]) => element("option", { value: String(seconds) }, text))),
    automatic: element("input", { type: "checkbox", name: "automatic", checked: true }),
  };
}

/**
 * Shows the changes and applies them if the user agrees. `load()` returns { files, basis, version, secretsOf, conflicts }.
 * Calls `applied(change)` afterwards, and `edited()` when an answer or another tab has changed the draft.
 * Without `onConflict`, a conflict with another user's change is shown with a link to the editor.
 * `rejected` has the fields of a review that was outdated, and which this one replaces.
 */
export async function reviewAndApply(load, applied, edited, onConflict = null, rejected = null) {
  await useStyles("draft.css");
  const dialog = openDialog("review-dialog", "Review changes", element("p", { className: "hint" }, "Checking …"));
  const close = () => dialog.close();
  let draft;
  let diff;
  try {
    draft = await load();
    if (draft.conflicts?.length) { // the diff would show the other user's changes as reverted
      dialog.fill("Your draft conflicts with another change", conflictNotice(draft.conflicts), element("div", { className: "actions" }, button("Close", close)));
      return;
    }
    diff = await api("POST", "config/diff", { files: draft.files });
  } catch (error) {
    dialog.fill("Cannot apply the configuration", element("p", { className: "notice bad" }, richText(error.message)), element("div", { className: "actions" }, button("Close", close)));
    return;
  }
  const { files, basis, version, secretsOf = null } = draft;
  const { secrets = [] } = diff;
  const { reason, timeout, automatic } = rejected ?? optionFields();
  const reviewAgain = async (fields = null) => {
    close();
    await edited();
    await reviewAndApply(load, applied, edited, onConflict, fields);
  };
  const failure = element("p", { className: "notice bad", role: "alert", hidden: true });
  const apply = button(diff.effect?.at_next_start.length ? "Apply and restart" : "Apply", async () => {
    apply.disabled = true;
    let change;
    try {
      change = await applyChange({ files, based_on: basis, draft_version: version, secrets_of: secretsOf, why: reason.value.trim(), confirm_s: Number(timeout.value) }, automatic.checked);
    } catch (error) {
      if (error.problem?.field === "draft_version") {
        await reviewAgain({ reason, timeout, automatic });
        return;
      }
      apply.disabled = false;
      failure.hidden = false;
      failure.replaceChildren(error.message, ...(error.problem?.conflicts ? [". ", element("a", { href: editorUrl() }, "Compare the versions in the editor")] : []));
      if (error.status === 409 && onConflict) {
        close();
        await onConflict();
      }
      return;
    }
    close();
    await applied(change);
  }, "main");
  const answer = async (uids) => {
    await api("POST", "config/edits", { answer: uids, effect: false });
    await reviewAgain();
  };
  const [fault] = diff.faults;
  apply.disabled = Boolean(fault || diff.effect?.plan?.some(isBlocking));
  dialog.fill("Review changes",
    rejected && element("p", { className: "notice bad", role: "alert" }, "Your draft has changed meanwhile, so nothing was applied. These are its changes now."),
    fault ? element("p", { className: "notice bad" }, "The configuration has errors. The first is: ", element("a", { href: editorUrl(fault) }, richText(fault.text))) : effects(diff.effect, answer),
    ...diff.overwritten.map((text) => element("p", { className: "notice uncertain" }, element("span", {}, "File ", richText(text)))),
    warnings(diff.warnings),
    differences(diff.files),
    secretsOf === null ? null : element("p", {}, `Secrets are restored from revision ${secretsOf}.`),
    secrets.length && element("p", {}, `Secrets that are stored with this change: ${secrets.join(", ")}.`),
    element("div", { className: "options" },
      element("label", { className: "reason" }, "Reason for the change (optional)", reason),
      element("label", {}, "Roll back unless confirmed within", timeout),
      element("label", { className: "check" }, automatic, "Confirm automatically if nothing is worse than before")),
    failure, element("div", { className: "dialog-actions" }, button("Cancel", close), apply));
  if (!apply.disabled && !rejected) apply.focus({ preventScroll: true });
}
