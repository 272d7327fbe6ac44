// Alarms: acknowledging, shelving, notes, and test messages.

import { api, guard, onLive } from "./console.js";

const dialog = document.getElementById("act");
const form = dialog?.querySelector("form");
let chosen = []; // { name, sequence } of those the dialog is about

const seen = (row) => ({ name: row.dataset.alarm, sequence: Number(row.dataset.sequence) });
const refresh = () => document.body.dispatchEvent(new Event("alarms"));

/** An alarm that became active again since it was shown is not touched: the gateway compares the sequence. */
async function act(alarms, wish) {
  const faults = [];
  for (const { name, sequence } of alarms) {
    try {
      await api("PUT", "alarms", { ...wish, name: [name], ...(wish.do === "acknowledge" ? { sequence } : {}) });
    } catch (error) {
      faults.push(`${name}: ${error.message}`);
    }
  }
  refresh();
  return faults;
}

function tell(faults) {
  if (!faults.length) return;
  const notice = document.createElement("p");
  notice.className = "notice bad";
  notice.setAttribute("role", "alert");
  notice.textContent = faults.join("; ");
  document.getElementById("alarms").before(notice);
  setTimeout(() => notice.remove(), 15000);
}

document.addEventListener("click", async ({ target }) => {
  const button = target.closest("[data-do]");
  if (!button) return;
  const rows = "all" in button.dataset ? document.querySelectorAll(".alarm.waits") : [button.closest(".alarm")];
  chosen = [...rows].map(seen);
  if (button.dataset.do !== "more") {
    button.disabled = true;
    tell(await act(chosen, { do: button.dataset.do }));
    return;
  }
  document.getElementById("act-title").textContent = chosen[0].name;
  document.getElementById("act-fault").hidden = true;
  form.reset();
  showFor();
  dialog.showModal();
});

const showFor = () => {
  const isShelve = form.elements.do.value === "shelve";
  document.getElementById("act-for").hidden = !isShelve;
  document.getElementById("act-why").textContent = isShelve ? "Reason" : "Note";
  form.elements.why.required = isShelve;
};
form?.elements.do.addEventListener("change", showFor);
form?.addEventListener("submit", async (event) => {
  if (!event.submitter?.value) return;
  event.preventDefault();
  const wish = { do: form.elements.do.value };
  if (form.elements.why.value.trim()) wish.why = form.elements.why.value.trim();
  if (wish.do === "shelve") wish.for = form.elements.for.value;
  const faults = await act(chosen, wish);
  const fault = document.getElementById("act-fault");
  fault.textContent = faults.join("; ");
  fault.hidden = !faults.length;
  if (!faults.length) dialog.close();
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

// History: a test message

document.addEventListener("click", async ({ target }) => {
  const button = target.closest("[data-test]");
  if (!button) return;
  const result = document.getElementById("test-result");
  button.disabled = true;
  result.textContent = `Sending a test to ${button.dataset.test} …`;
  try {
    await api("POST", `notifications/${encodeURIComponent(button.dataset.test)}/test`);
    result.textContent = `${button.dataset.test} has taken the test message.`;
  } catch (error) {
    result.textContent = `${button.dataset.test}${error.status === 409 ? "" : " was not reached"}: ${error.message}`;
  }
  button.disabled = false;
});
