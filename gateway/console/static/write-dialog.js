// The dialog that writes a tag: confirmation of the exact value, and the progress of the command.

import { api, formatOf, onLive, valueAt, valueText } from "./console.js";
import { parseJson, parseNumber } from "./json.js";
import htmx from "./vendor/htmx.js";

const POLL_MS = 250;
const STEPS = { accepted: "Accepted: sending to the device", sent: "Sent: confirmed by the device", verified: "Verified: the read-back value matches" };
const FAILURES = { rejected: "Rejected", expired: "Expired, not sent", unknown: "Outcome unknown, the command may have been executed" };

/**
 * Connects a dialog from write_dialog.html to `tag`, a live widget that also has data-type and data-unit.
 * Reset the form and dispatch "opened" on the dialog before showing it.
 */
export function attachWriteDialog(writeDialog, tag) {
  const path = tag.dataset.name.split("/").map(encodeURIComponent).join("/");
  const format = formatOf(tag);
  const unit = tag.dataset.unit ? ` ${tag.dataset.unit}` : "";
  // The dialog shows every digit: it confirms exactly the number that is written.
  const textOf = (value) => valueText(value, { labels: format.labels }) + unit;
  const form = writeDialog.querySelector("form");
  const confirm = form.querySelector("button.main");
  const [summary, steps, changeNotice] = [".says", ".steps", ".meanwhile"].map((name) => writeDialog.querySelector(name));
  let was;
  let isInFlight = false;
  const isTyped = form.querySelector("input[type=number]") !== null;
  let preview = {}; // `written` is what the device gets for `value`: undefined until the gateway responds, null if unknown
  let sentText; // the last command, as displayed
  let submitted; // a value for which Enter was pressed before its preview arrived

  /** Returns the value that the user entered, or undefined if there is none. */
  const enteredValue = () => {
    const text = new FormData(form).get("value");
    if (text === null || text === "") return undefined;
    if (tag.dataset.type === "bool") return text === "1";
    if (tag.dataset.type === "int") return parseNumber(text.replace(",", "."));
    if (tag.dataset.type === "float") return Number(text.replace(",", "."));
    return text;
  };

  /** Returns the name of the chosen command, such as "Raise", if its value is only a code. */
  const chosenCommand = () => form.querySelector("input:checked")?.dataset.command;

  /** Ask the gateway how the driver rounds a value. */
  const requestPreview = async (value) => {
    const request = (preview = { value });
    const query = new URLSearchParams({ value });
    request.written = await api("GET", `commands/${path}/preview?${query}`, undefined, { parse: parseJson })
      .then((response) => response.value, () => null);
    // A 32-bit float holds 12.4 as 12.399999618530273. That is the same number to the user.
    const isFraction = typeof value === "number" && !Number.isInteger(value) && Number(value.toPrecision(7)) === value;
    if (isFraction && request.written === Math.fround(value)) request.written = value;
    if (request !== preview) return;
    updateForm();
    // An early confirmation counts only if the number on the button was the right one.
    const isConfirmed = submitted === value && textOf(request.written ?? value) === textOf(value);
    submitted = undefined;
    if (isConfirmed && writeDialog.open && enteredValue() === value && !confirm.disabled) send();
  };

  const updateForm = () => {
    const value = enteredValue();
    const hasValue = value !== undefined && (typeof value !== "number" || Number.isFinite(value));
    const isValid = hasValue && form.checkValidity();
    if (isTyped && isValid && preview.value !== value) requestPreview(value);
    const written = isTyped && isValid ? preview.written : value;
    const text = hasValue ? textOf(written ?? value) : "";
    let note = "";
    if (written === null) note = " (may be rounded to the device's step)";
    else if (hasValue && text !== textOf(value)) note = ` (${textOf(value)} is rounded to the device's step)`;
    confirm.disabled = !isValid || isInFlight;
    confirm.textContent = chosenCommand() ?? (hasValue ? `Set to ${text}` : "Set");
    summary.textContent = hasValue && !chosenCommand() ? `${textOf(was)} → ${text}${note}` : "";
  };

  const onLiveValue = () => {
    const now = valueAt(tag)?.value;
    if (!writeDialog.open || isInFlight || was === undefined || textOf(now) === textOf(was)) return;
    changeNotice.hidden = false;
    changeNotice.textContent = `The value has changed from ${textOf(was)} to ${textOf(now)}.`;
    was = now;
    updateForm();
  };

  const showStep = (outcome, reason = "") => {
    const text = (STEPS[outcome] || FAILURES[outcome] || outcome) + (reason ? `: ${reason}` : "");
    if (steps.lastElementChild?.textContent === text) return;
    const step = steps.appendChild(document.createElement("li"));
    step.textContent = text;
    step.className = outcome === "unknown" ? "uncertain" : outcome in STEPS ? "" : "bad";
  };

  const send = async () => {
    const value = enteredValue();
    const written = isTyped ? preview.written ?? value : value;
    const id = `web-${crypto.getRandomValues(new Uint32Array(3)).join("-")}`;
    isInFlight = true;
    const command = chosenCommand();
    sentText = command ?? `set to ${textOf(written)}`;
    updateForm();
    const completion = api("POST", `commands/${path}`, { value, id, was }).then(
      (response) => response,
      (error) => (error.problem?.outcome ? error.problem : { outcome: "rejected", reason: error.message, isUnsure: !error.status }),
    );
    let isDone = false;
    completion.then(() => { isDone = true; });
    while (!isDone) {
      await Promise.race([completion, new Promise((resolve) => setTimeout(resolve, POLL_MS))]);
      if (!isDone) await api("GET", `commands/${id}`).then((now) => { if (!isDone) showStep(now.outcome, now.reason); }, () => {});
    }
    const { outcome, reason, isUnsure } = await completion;
    showStep(isUnsure ? "unknown" : outcome, reason);
    isInFlight = false;
    was = valueAt(tag)?.value;
    if (outcome === "verified" || outcome === "sent") {
      if (!command) was = written;
      if (enteredValue() === value) form.reset(); // prevents a second write, but keeps a value that was typed since
    }
    updateForm();
    htmx.trigger(document.body, "changed");
  };

  writeDialog.addEventListener("opened", () => {
    was = valueAt(tag)?.value;
    changeNotice.hidden = true;
    preview = {};
    submitted = undefined;
    steps.replaceChildren();
    // The remaining steps of a command in flight must not look like the result of the next one.
    if (isInFlight) steps.appendChild(document.createElement("li")).textContent = `Previous command: ${sentText}`;
    requestAnimationFrame(updateForm);
  });
  form.addEventListener("input", () => {
    submitted = undefined;
    updateForm();
  });
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    if (confirm.disabled) return;
    steps.replaceChildren(); // they belong to the previous command
    if (isTyped && preview.written === undefined) submitted = enteredValue();
    else send();
  });
  onLive(onLiveValue);
}
