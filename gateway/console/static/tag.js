// The page of one tag: its trend, and dialogs to write, substitute, block or inhibit it.

import { api, formatOf, onLive, valueAt, valueText } from "./console.js";
import { parseJson, parseNumber } from "./json.js";
import { Trend } from "./trend.js";
import htmx from "./vendor/htmx.js";

const LOOK_MS = 250;
const STEPS = { accepted: "Accepted, on its way", sent: "Sent, the device has confirmed", verified: "Verified: read back and equal" };
const ENDS = { rejected: "Refused", expired: "Too late, not sent", unknown: "Nobody knows whether it was carried out" };

const tag = document.getElementById("now");
const path = tag.dataset.name.split("/").map(encodeURIComponent).join("/");
const format = formatOf(tag);
const unit = tag.dataset.unit ? ` ${tag.dataset.unit}` : "";
// The dialog shows every digit: it confirms exactly the number that is written.
const textOf = (value) => valueText(value, { labels: format.labels }) + unit;

const chart = document.getElementById("trend");
if (chart) new Trend(chart, { legend: () => [tag], span: 3600000, height: 220, isFixed: true }).load();

for (const button of document.querySelectorAll("[data-opens]")) {
  button.addEventListener("click", () => {
    const dialog = document.getElementById(button.dataset.opens);
    dialog.querySelector("form").reset();
    dialog.dispatchEvent(new Event("opened"));
    dialog.showModal();
  });
}
for (const button of document.querySelectorAll("dialog .close")) button.addEventListener("click", () => button.closest("dialog").close());

// Writing

const writing = document.getElementById("write");
if (writing) {
  const form = writing.querySelector("form");
  const confirm = form.querySelector("button.main");
  const [says, steps, meanwhile] = [".says", ".steps", ".meanwhile"].map((name) => writing.querySelector(name));
  let was;
  let isUnderWay = false;
  const isTyped = form.querySelector("input[type=number]") !== null;
  let preview = {}; // `written` is what the device gets for `value`: undefined until the gateway answers, null if unknown
  let sentText; // the value of the last command, as displayed
  let submitted; // a value for which Enter was pressed before its preview arrived

  /** What is to be written; undefined while there is nothing. */
  const wanted = () => {
    const text = new FormData(form).get("value");
    if (text === null || text === "") return undefined;
    if (tag.dataset.type === "bool") return text === "1";
    if (tag.dataset.type === "int") return parseNumber(text.replace(",", "."));
    if (tag.dataset.type === "float") return Number(text.replace(",", "."));
    return text;
  };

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
    judge();
    // An early confirmation counts only if the number on the button was the right one.
    const isConfirmed = submitted === value && textOf(request.written ?? value) === textOf(value);
    submitted = undefined;
    if (isConfirmed && writing.open && wanted() === value && !confirm.disabled) send();
  };

  const judge = () => {
    const value = wanted();
    const hasValue = value !== undefined && (typeof value !== "number" || Number.isFinite(value));
    const isValid = hasValue && form.checkValidity();
    if (isTyped && isValid && preview.value !== value) requestPreview(value);
    const written = isTyped && isValid ? preview.written : value;
    const text = hasValue ? textOf(written ?? value) : "";
    let note = "";
    if (written === null) note = " (may be rounded to the device's step)";
    else if (hasValue && text !== textOf(value)) note = ` (${textOf(value)} is rounded to the device's step)`;
    confirm.disabled = !isValid || isUnderWay;
    confirm.textContent = hasValue ? `Set to ${text}` : "Set";
    says.textContent = hasValue ? `${textOf(was)} → ${text}${note}` : "";
  };

  const look = () => {
    const now = valueAt(tag)?.value;
    if (!writing.open || isUnderWay || was === undefined || textOf(now) === textOf(was)) return;
    meanwhile.hidden = false;
    meanwhile.textContent = `It has changed meanwhile, from ${textOf(was)} to ${textOf(now)}.`;
    was = now;
    judge();
  };

  const tell = (outcome, reason = "") => {
    const text = (STEPS[outcome] || ENDS[outcome] || outcome) + (reason ? `: ${reason}` : "");
    if (steps.lastElementChild?.textContent === text) return;
    const step = steps.appendChild(document.createElement("li"));
    step.textContent = text;
    step.className = outcome === "unknown" ? "uncertain" : outcome in STEPS ? "" : "bad";
  };

  const send = async () => {
    const value = wanted();
    const written = isTyped ? preview.written ?? value : value;
    const id = `web-${crypto.getRandomValues(new Uint32Array(3)).join("-")}`;
    isUnderWay = true;
    sentText = textOf(written);
    judge();
    const ending = api("POST", `commands/${path}`, { value, id, was }).then(
      (found) => found,
      (error) => (error.problem?.outcome ? error.problem : { outcome: "rejected", reason: error.message, isUnsure: !error.status }),
    );
    let isDone = false;
    ending.then(() => { isDone = true; });
    while (!isDone) {
      await Promise.race([ending, new Promise((go) => setTimeout(go, LOOK_MS))]);
      if (!isDone) await api("GET", `commands/${id}`).then((now) => { if (!isDone) tell(now.outcome, now.reason); }, () => {});
    }
    const { outcome, reason, isUnsure } = await ending;
    tell(isUnsure ? "unknown" : outcome, reason);
    isUnderWay = false;
    was = valueAt(tag)?.value;
    if (outcome === "verified" || outcome === "sent") {
      was = written;
      if (wanted() === value) form.reset(); // prevents a second write, but keeps a value that was typed since
    }
    judge();
    htmx.trigger(document.body, "changed");
  };

  writing.addEventListener("opened", () => {
    was = valueAt(tag)?.value;
    meanwhile.hidden = true;
    preview = {};
    submitted = undefined;
    steps.replaceChildren();
    // The remaining steps of a command in flight must not look like the result of the next one.
    if (isUnderWay) steps.appendChild(document.createElement("li")).textContent = `Previous command: set to ${sentText}`;
    requestAnimationFrame(judge);
  });
  form.addEventListener("input", () => {
    submitted = undefined;
    judge();
  });
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    if (confirm.disabled) return;
    steps.replaceChildren(); // they belong to the previous command
    if (isTyped && preview.written === undefined) submitted = wanted();
    else send();
  });
  onLive(look);
}

// Substituting, blocking, inhibiting

const holding = document.getElementById("hold");
if (holding) {
  const form = holding.querySelector("form");
  const problem = holding.querySelector(".problem");
  const value = form.querySelector("[name=value]");
  const judge = () => {
    const isSubstituted = new FormData(form).get("do") === "substitute";
    value.closest("label").hidden = !isSubstituted;
    value.required = isSubstituted;
  };
  holding.addEventListener("opened", () => {
    problem.hidden = true;
    judge();
  });
  form.addEventListener("input", judge);
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const wish = Object.fromEntries([...new FormData(form)].filter(([name, text]) => text !== "" && (name !== "value" || !value.closest("label").hidden)));
    try {
      await api("PUT", `interventions/${path}`, wish);
      holding.close();
      htmx.trigger(document.body, "changed");
    } catch (error) {
      problem.hidden = false;
      problem.textContent = error.message;
    }
  });
}

document.body.addEventListener("click", async ({ target }) => {
  if (!target.matches("button.release")) return;
  target.disabled = true;
  try {
    await api("DELETE", `interventions/${path}`);
  } finally {
    htmx.trigger(document.body, "changed");
  }
});
