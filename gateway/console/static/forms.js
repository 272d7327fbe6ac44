// Forms and buttons that call the API: data-does="METHOD path".
//
// The button that opens a form has data-fill, with what the form shows and each {name} of its path. Its `version` is sent as If-Match.
// If the state has changed since, the request is rejected, and the form shows the new state and asks again.

import { api, base } from "./console.js";
import { button, confirmClosing, openDialog } from "./dialogs.js";
import { element } from "./elements.js";

const states = new WeakMap(); // for each form in a dialog: { fields, values, edited, warned }
let isChanged = false; // the page is out of date, and reloads when the dialog closes

/** Formats a time for a date input, in the browser's time zone. */
function dayOf(ms) {
  const day = new Date(ms);
  return [day.getFullYear(), day.getMonth() + 1, day.getDate()].map((part) => `${part}`.padStart(2, "0")).join("-");
}

const fieldsOf = (opener) => JSON.parse(opener.dataset.fill || "{}");

function open(dialog, fields) {
  const form = dialog.querySelector("form");
  form.reset();
  form.hidden = false;
  form.querySelector(".notice").hidden = true;
  form.querySelector("button.main")?.removeAttribute("disabled");
  const result = dialog.querySelector(".result");
  if (result) result.hidden = true;
  for (const copy of dialog.querySelectorAll("[data-copies]")) copy.textContent = "Copy";
  fill(form, fields, () => true);
  const filled = [...form.elements].filter((field) => field.name in fields);
  states.set(form, { fields, values: Object.fromEntries(filled.map((field) => [field.name, valueOf(field)])), edited: new Set() });
  form.dispatchEvent(new Event("filled"));
  dialog.showModal();
}

function fill(form, fields, mayReplace) {
  form.dataset.id = fields.id || "";
  for (const [name, value] of Object.entries(fields)) {
    const field = form.elements[name];
    if (field && mayReplace(field)) field.value = field.type === "date" && value ? dayOf(value) : value;
    for (const node of form.querySelectorAll(`[data-text="${name}"]`)) node.textContent = value;
  }
}

/** Returns what a form was filled with. */
export const shownIn = (form) => states.get(form)?.fields ?? {};

/** Returns a limit for the API, where 0 means no limit. So only an empty field may give 0. */
function limitOf(field, factor) {
  const limit = Math.round(field.value * factor);
  if (field.value && !limit) throw new Error(`${field.labels[0].firstChild.data.trim()} must be more than 0. For no limit, leave it empty.`);
  return limit;
}

const KINDS = {
  flag: (field) => field.checked,
  lines: (field) => field.value.split("\n").map((line) => line.trim()).filter(Boolean),
  day: (field) => (field.value ? new Date(`${field.value}T23:59:59`).getTime() : null), // includes the whole day
  megabytes: (field) => limitOf(field, 1e6),
  count: (field) => limitOf(field, 1),
};

function valueOf(field) {
  if (field.dataset.type in KINDS) return KINDS[field.dataset.type](field);
  return ["number", "json"].includes(field.dataset.type) ? JSON.parse(field.value) : field.value;
}

/**
 * A form with data-compares sends only the fields that the user has edited, because someone else may have changed the others.
 * It names a list, which is sent with its previous value: an edit of one line would otherwise restore the outdated others.
 */
function contentOf(form) {
  const { compares } = form.dataset;
  const state = states.get(form);
  const fields = [...form.elements].filter((field) => field.name && !field.disabled && (!compares || state.edited.has(field.name)));
  const content = Object.fromEntries(fields.map((field) => [field.name, valueOf(field)]));
  if (compares in content) content[`previous_${compares}`] = state.values[compares];
  return fields.length ? content : undefined;
}

function showNotice(form, text, kind = "bad") {
  const notice = form.querySelector(".notice");
  notice.className = `notice ${kind}`;
  notice.textContent = text;
  notice.hidden = false;
}

/** Warns once about a value that is not in the list of a field with data-warns. Returns whether it did. */
function warnOfUnlisted(form) {
  const field = form.querySelector("[data-warns]");
  const listed = [...field?.list?.options ?? []].map((option) => option.value);
  const value = field?.value.trim();
  if (!listed.length || listed.some((name) => name.toLowerCase() === value.toLowerCase()) || states.get(form).warned === value) return false;
  states.get(form).warned = value;
  const warning = field.dataset.warns.replace("{listed}", () => listed.join(", ")).replace("{value}", () => value);
  showNotice(form, `${warning} Correct it, or press ${form.querySelector("button.main").textContent} again to use it.`, "uncertain");
  return true;
}

/** Fills a rejected form from the page as it is now, and keeps the user's input. Returns false if its action is no longer offered. */
async function showCurrent(form) {
  const state = states.get(form);
  const response = await fetch(location.href).catch(() => null);
  if (!response?.ok) return true; // the version is unchanged, so a repetition is rejected too
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const openers = [...page.querySelectorAll(`[data-opens="${form.closest("dialog").id}"]`)];
  const fields = openers.map(fieldsOf).find((other) => ["id", "do"].every((key) => other[key] === state.fields[key]));
  if (!fields) return false;
  state.fields = fields;
  fill(form, fields, (field) => field.type === "hidden");
  return true;
}

async function send(form) {
  const repeated = form.querySelector("[data-same]");
  if (repeated && repeated.value !== form.elements[repeated.dataset.same].value) {
    showNotice(form, "The passwords do not match.");
    return;
  }
  if (warnOfUnlisted(form)) return;
  const [method, pattern] = form.dataset.does.split(" ");
  const fields = shownIn(form);
  const path = pattern.replace(/\{(\w+)\}/g, (_, name) => encodeURIComponent(fields[name]));
  const confirm = form.querySelector("button.main");
  confirm.disabled = true;
  try {
    const content = contentOf(form);
    if (form.dataset.compares && !content) throw new Error("You have not changed any field.");
    const response = await api(method, path, content, { version: fields.version });
    if (form.dataset.done) {
      form.reset();
      showNotice(form, form.dataset.done, "");
    } else if (form.dataset.shows) {
      isChanged = true;
      show(form, response);
    } else {
      location.reload();
      return;
    }
    confirm.disabled = false;
  } catch (error) {
    const isOutdated = error.status === 409 && ("version" in fields || "shown" in fields);
    const isOffered = !isOutdated || await showCurrent(form);
    isChanged ||= isOutdated;
    confirm.disabled = !isOffered;
    showNotice(form, error.message);
    if (isOutdated && isOffered) form.dispatchEvent(new Event("filled"));
  }
}

/** Shows a secret or token that the API returns only once. A display token is shown as a URL. */
function show(form, response) {
  const result = form.parentElement.querySelector(".result");
  if (form.dataset.shows === "secret") {
    showResult(form, result, `id: ${response.id}\nsecret: ${response.secret}`);
    return;
  }
  const text = response.opens_pages ? new URL(`display#${response.token}`, base).href : response.token;
  result.querySelector("p").textContent = response.opens_pages ? "Open this URL on the display. You can set it as the browser's home page." : "Copy the token to your program now.";
  showResult(form, result, text);
}

function showResult(form, result, text) {
  result.querySelector("textarea").value = text;
  form.hidden = true;
  result.hidden = false;
  result.querySelector("textarea").select();
}

/** Sends the request of a button that has no form. Its data-body and data-version say what the page shows. */
async function press(target) {
  const { does, body, version } = target.dataset;
  const [method, path] = does.split(" ");
  target.disabled = true;
  try {
    await api(method, path, body && JSON.parse(body), { version });
    location.reload();
  } catch (error) {
    const dialog = openDialog("failure", target.textContent, element("p", { className: "notice bad", role: "alert" }, error.message),
      element("div", { className: "dialog-actions" }, button("Close", () => dialog.close(), "main")));
    dialog.addEventListener("close", () => {
      target.disabled = false;
      if (error.status === 409) location.reload();
    });
  }
}

document.addEventListener("submit", (event) => {
  if (!event.target.dataset.does) return;
  event.preventDefault();
  send(event.target);
});

document.addEventListener("input", ({ target }) => states.get(target.form)?.edited.add(target.name));

const closers = new Map([...document.querySelectorAll("dialog")].map((dialog) => {
  const form = dialog.querySelector("form");
  dialog.addEventListener("close", () => isChanged && location.reload());
  return [dialog, confirmClosing(dialog, () => states.get(form)?.edited.size && !form.hidden && !form.querySelector("button.main").disabled)];
}));

document.addEventListener("click", ({ target }) => {
  const pressed = target.closest("button");
  if (!pressed) return;
  if (pressed.dataset.opens) {
    open(document.getElementById(pressed.dataset.opens), fieldsOf(pressed));
  } else if ("closes" in pressed.dataset) {
    closers.get(pressed.closest("dialog"))();
  } else if ("copies" in pressed.dataset) {
    pressed.closest(".result").querySelector("textarea").select();
    pressed.textContent = document.execCommand("copy") ? "Copied" : "Copy it with the keyboard"; // also works where the page has no TLS
  } else if (pressed.dataset.does) {
    press(pressed);
  }
});
