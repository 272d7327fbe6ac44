// The alarm pages: acknowledging, shelving, comments and test notifications.

import { api, base, formatTimes, guard, onLive } from "./console.js";
import { element } from "./elements.js";

const MESSAGE_MS = 15000;

const dialog = document.getElementById("act");
const form = dialog?.querySelector("form");
let chosen; // { name, sequence, version } of the alarm in the dialog

const FAILURES = { unshelve: "Cannot unshelve", "out-of-service": "Cannot remove from service", "in-service": "Cannot return to service" };

const alarmOf = (row) => ({ name: row.dataset.alarm, sequence: Number(row.dataset.sequence), version: row.dataset.version });
const refresh = () => document.body.dispatchEvent(new Event("alarms"));

/**
 * Applies an action and returns the error, if any. The gateway rejects it if someone has acted on the alarm since it was shown,
 * and does not acknowledge or confirm one that was raised again.
 */
async function act({ name, sequence, version }, request) {
  try {
    await api("PUT", "alarms", { ...request, name: [name], ...(["acknowledge", "confirm"].includes(request.do) ? { sequence } : {}) }, { version });
    return "";
  } catch (error) {
    return `${FAILURES[request.do] ?? `Cannot ${request.do}`}: ${error.message}.`;
  } finally {
    refresh();
  }
}

function showMessage(text, kind = "bad") {
  if (!text) return;
  const notice = element("p", { className: `notice ${kind}` }, text);
  document.getElementById("alarm-messages").replaceChildren(notice);
  setTimeout(() => notice.remove(), MESSAGE_MS);
}

const countText = (count) => `${count.toLocaleString("en")} ${count === 1 ? "alarm" : "alarms"}`;

/** Acknowledges the alarms of the list that is shown. The button carries that list's filter and sequence number. */
async function acknowledgeAll(button) {
  button.ariaDisabled = "true";
  try {
    const { acknowledged, newer, refused } = await api("POST", "alarms/acknowledge", JSON.parse(button.dataset.request));
    const sentences = [`Acknowledged ${countText(acknowledged)}.`, newer ? `Not acknowledged: ${countText(newer)} that appeared in the meantime.` : "", refused.join("; ")];
    showMessage(sentences.join(" ").trim(), newer || refused.length ? "uncertain" : "");
  } catch (error) {
    showMessage(`Cannot acknowledge the alarms: ${error.message}`);
  }
  refresh();
}

/** Shows the state of a row in the dialog, whose action then rests on it. */
function showInDialog(row) {
  chosen = alarmOf(row);
  document.getElementById("act-state").textContent = [...row.querySelectorAll("[data-handling]")].map((fact) => fact.textContent).join(" · ");
  for (const option of form.elements.do.options) option.disabled = ["acknowledge", "confirm"].includes(option.value) && option.value !== row.dataset.next;
}

/** Shows the alarm of a rejected dialog as it is now, and keeps the user's input. The list's filter may no longer include it. */
async function showCurrent() {
  const { name } = chosen;
  const response = await fetch(new URL(`alarms?${new URLSearchParams({ state: "all", text: name.slice(-200) })}`, base)).catch(() => null);
  if (!response?.ok) return; // the version is unchanged, so a repetition is rejected too
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (chosen.name !== name) return;
  const row = page.querySelector(`[data-alarm="${CSS.escape(name)}"]`);
  formatTimes(page);
  if (row) showInDialog(row);
  else document.getElementById("act-state").textContent = "no longer in the alarm list";
}

document.addEventListener("click", async ({ target }) => {
  if (target.ariaDisabled) return; // until the list is reloaded; `disabled` would lose the keyboard focus
  if (target.id === "acknowledge-all") acknowledgeAll(target);
  const button = target.closest("[data-do]");
  if (!button) return;
  const row = button.closest(".alarm");
  if (button.dataset.do !== "more") {
    button.ariaDisabled = "true";
    showMessage(await act(alarmOf(row), { do: button.dataset.do }));
    return;
  }
  showInDialog(row);
  document.getElementById("act-title").textContent = chosen.name;
  document.getElementById("act-fault").hidden = true;
  form.reset();
  form.elements.do.value = row.dataset.next === "acknowledge" ? "acknowledge" : "comment";
  updateFields();
  dialog.showModal();
});

document.getElementById("alarm-filter")?.addEventListener("change", ({ target }) => {
  if (target.tagName === "SELECT") target.form.requestSubmit();
});

const updateFields = () => {
  const isShelve = form.elements.do.value === "shelve";
  document.getElementById("act-for").hidden = !isShelve;
  document.getElementById("act-why").textContent = isShelve ? "Reason" : "Comment";
  form.elements.why.required = isShelve || form.elements.do.value === "comment";
};
form?.elements.do.addEventListener("change", updateFields);
form?.addEventListener("submit", async (event) => {
  if (!event.submitter?.value) return;
  event.preventDefault();
  const request = { do: form.elements.do.value };
  if (form.elements.why.value.trim()) request.why = form.elements.why.value.trim();
  if (request.do === "shelve") request.for = form.elements.for.value;
  const error = await act(chosen, request);
  if (error) await showCurrent();
  const errorNotice = document.getElementById("act-fault");
  errorNotice.textContent = error;
  errorNotice.hidden = !error;
  if (!error) dialog.close();
});
// A reload may have replaced the button that opened the dialog.
dialog?.addEventListener("close", () => document.querySelector(`[data-alarm="${CSS.escape(chosen.name)}"] .actions :last-child`)?.focus());
guard(() => Boolean(dialog?.open));

// Reload the visible page of the list when the counts change.

let waiting = 0;
let newest = 0;

onLive((message) => {
  const [, unacknowledged, , last] = message.a || [0, 0, 0, 0];
  if ((last !== newest || unacknowledged !== waiting) && document.getElementById("alarms")) refresh();
  [waiting, newest] = [unacknowledged, last];
});

// History page: test notifications

document.addEventListener("click", async ({ target }) => {
  const button = target.closest("[data-test]");
  if (!button) return;
  const result = document.getElementById("test-result");
  button.disabled = true;
  result.textContent = `Sending a test to ${button.dataset.test} …`;
  try {
    await api("POST", `notifications/${encodeURIComponent(button.dataset.test)}/test`);
    result.textContent = `${button.dataset.test} accepted the test message.`;
  } catch (error) {
    result.textContent = `${button.dataset.test}${error.status === 409 ? "" : " could not be reached"}: ${error.message}`;
  }
  button.disabled = false;
});

document.addEventListener("click", async ({ target }) => {
  if (target.id !== "enable-system-alarms") return;
  try {
    const { edit, review } = await import("./draft.js");
    await edit([{ op: "set", path: ["alarms", "own"], value: true }]);
    await review();
  } catch (error) {
    showMessage(error.message);
  }
});
