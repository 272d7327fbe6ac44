// The alarm pages: acknowledging, shelving, comments and test notifications.

import { api, guard, onLive } from "./console.js";

const dialog = document.getElementById("act");
const form = dialog?.querySelector("form");
let chosen = []; // { name, sequence } of the selected alarms

const alarmOf = (row) => ({ name: row.dataset.alarm, sequence: Number(row.dataset.sequence) });
const refresh = () => document.body.dispatchEvent(new Event("alarms"));

/** Applies an action and returns the errors. The gateway does not acknowledge an alarm whose sequence has changed since it was shown. */
async function act(alarms, request) {
  const errors = [];
  for (const { name, sequence } of alarms) {
    try {
      await api("PUT", "alarms", { ...request, name: [name], ...(request.do === "acknowledge" ? { sequence } : {}) });
    } catch (error) {
      errors.push(`${name}: ${error.message}`);
    }
  }
  refresh();
  return errors;
}

function showErrors(errors) {
  if (!errors.length) return;
  const notice = document.createElement("p");
  notice.className = "notice bad";
  notice.setAttribute("role", "alert");
  notice.textContent = errors.join("; ");
  document.getElementById("alarms").before(notice);
  setTimeout(() => notice.remove(), 15000);
}

document.addEventListener("click", async ({ target }) => {
  const button = target.closest("[data-do]");
  if (!button) return;
  const rows = "all" in button.dataset ? document.querySelectorAll(".alarm.waits") : [button.closest(".alarm")];
  chosen = [...rows].map(alarmOf);
  if (button.dataset.do !== "more") {
    button.disabled = true;
    showErrors(await act(chosen, { do: button.dataset.do }));
    return;
  }
  document.getElementById("act-title").textContent = chosen[0].name;
  document.getElementById("act-fault").hidden = true;
  form.reset();
  updateFields();
  dialog.showModal();
});

const updateFields = () => {
  const isShelve = form.elements.do.value === "shelve";
  document.getElementById("act-for").hidden = !isShelve;
  document.getElementById("act-why").textContent = isShelve ? "Reason" : "Comment";
  form.elements.why.required = isShelve;
};
form?.elements.do.addEventListener("change", updateFields);
form?.addEventListener("submit", async (event) => {
  if (!event.submitter?.value) return;
  event.preventDefault();
  const request = { do: form.elements.do.value };
  if (form.elements.why.value.trim()) request.why = form.elements.why.value.trim();
  if (request.do === "shelve") request.for = form.elements.for.value;
  const errors = await act(chosen, request);
  const errorNotice = document.getElementById("act-fault");
  errorNotice.textContent = errors.join("; ");
  errorNotice.hidden = !errors.length;
  if (!errors.length) dialog.close();
});
guard(() => Boolean(dialog?.open));

// Reload the list when the counts change.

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
