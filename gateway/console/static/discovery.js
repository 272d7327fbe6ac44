// Discovers devices on a link. A scan runs as a job that yields a draft.

import { api, base } from "./console.js";
import { element } from "./elements.js";

const POLL_MS = 700;
const LINES_MAX = 8;

const button = (label, onclick, className = null) => element("button", { type: "button", className, onclick }, label);

/** Opens and returns the dialog that all steps share. */
function openDialog() {
  let dialog = document.getElementById("discovery");
  if (!dialog) {
    dialog = element("dialog", { id: "discovery", "aria-labelledby": "discovery-title" });
    document.body.append(dialog);
  }
  if (!dialog.open) dialog.showModal();
  return dialog;
}

function show(title, ...content) {
  const dialog = openDialog();
  dialog.replaceChildren(element("h2", { id: "discovery-title" }, title), ...content.flat().filter(Boolean));
  return dialog;
}

const close = () => document.getElementById("discovery").close();

/** Renders the input for an option of a scanner or an import format. */
export function field({ name, help, values = [], low, high, default: defaultValue = "" }) {
  const input = values.length
    ? element("select", { name }, [["", "default"], ...values.map((value) => [value, value])].map(([value, text]) => element("option", { value }, text)))
    : element("input", { name, autocomplete: "off", spellcheck: "false", ...(low === undefined ? {} : { type: "number", min: String(low), max: String(high) }), placeholder: defaultValue });
  input.dataset.option = name;
  return element("label", {}, `${name[0].toUpperCase()}${name.slice(1)}`, element("small", {}, help), input);
}

/** Renders the first option, and collapses the rarely needed others under "More options". */
function fields(options) {
  const [first, ...others] = options.map(field);
  return [first, others.length ? element("details", {}, element("summary", {}, "More options"), others) : null].filter(Boolean);
}

/** Returns [name, value] for each option that the user has filled in. */
export const chosen = (form) => [...form.querySelectorAll("[data-option]")].filter((input) => input.value.trim()).map((input) => [input.name, input.value.trim()]);

function showForm(title, content, start) {
  const errorNotice = element("p", { className: "notice bad", role: "alert", hidden: true });
  const submit = element("button", { className: "main" }, "Start");
  const form = element("form", {}, content, errorNotice, element("div", { className: "actions" }, button("Cancel", close), submit));
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    submit.disabled = true;
    errorNotice.hidden = true;
    try {
      showProgress(await start(form));
    } catch (error) {
      errorNotice.textContent = error.message;
      errorNotice.hidden = false;
    }
    submit.disabled = false;
  });
  show(title, form);
}

const STATE_TEXTS = { running: "is running", done: "has finished", failed: "produced no results", cancelled: "was stopped" };

/** Shows a job's progress until it ends or the dialog is closed. */
function showProgress(job) {
  const dialog = show("", element("p", { className: "says", role: "status" }), element("pre", { className: "lines", tabIndex: 0 }), element("div", { className: "actions" }));
  const [title, state, lines, actions] = dialog.children;
  title.textContent = `Scan of ${job.about}`;
  const isShown = () => dialog.open && lines.isConnected;
  const draw = (current) => {
    state.textContent = `The ${current.what} ${STATE_TEXTS[current.state]}.`;
    lines.textContent = current.lines.slice(-LINES_MAX).join("\n") || "…";
    const stop = button("Stop", () => api("DELETE", `jobs/${current.id}`).catch((error) => { state.textContent = error.message; }));
    const open = element("a", { className: "button main", href: new URL(`configuration?found=${current.id}`, base).href }, "Open in editor");
    if (actions.dataset.state !== current.state) {
      actions.dataset.state = current.state;
      actions.replaceChildren(button("Close", close), ...(current.state === "running" ? [stop] : current.has_draft ? [open] : []));
    }
  };
  const poll = async () => {
    if (!isShown()) return;
    const current = await api("GET", `jobs/${job.id}`).catch(() => job);
    draw(current);
    if (current.state === "running") setTimeout(poll, POLL_MS);
  };
  draw(job);
  setTimeout(poll, POLL_MS);
}

const hint = (text) => element("p", { className: "hint" }, text);

/** Opens the scan dialog for `link`. Without one, the user chooses a link, or a device that has no link yet. */
export async function scan(link = null) {
  const { scans } = await api("GET", "discovery");
  const toolOf = (driver) => scans.find((scanner) => scanner.name === driver) || scans[0];
  const links = link ? [link] : (await api("GET", "links")).links.filter(({ driver }) => scans.some(({ name }) => name === driver));
  const choice = element("select", { name: "link" }, [...links.map(({ name }) => element("option", { value: name }, name)),
    ...scans.map(({ name }) => element("option", { value: "" }, `another ${name} device`))]);
  const addressFields = element("div");
  const options = element("div");
  const tool = () => (choice.value ? toolOf(links.find(({ name }) => name === choice.value).driver) : scans[choice.selectedIndex - links.length]);
  const updateFields = () => {
    const toolOptions = tool().options;
    addressFields.replaceChildren(...(choice.value ? [] : fields(toolOptions.filter((option) => option.says_where))));
    options.replaceChildren(...fields(toolOptions.filter((option) => !option.says_where)));
  };
  choice.addEventListener("change", updateFields);
  updateFields();
  showForm(link ? `Discover devices on ${link.name}` : "Discover devices", [
    hint("The scan is read-only and uses its own connection. A device that accepts only one connection is disconnected from the gateway during the scan."),
    link ? null : element("label", {}, "Link", choice), addressFields, options,
  ], (form) => api("POST", "scan", { ...(choice.value ? { link: choice.value } : { driver: tool().name }), options: Object.fromEntries(chosen(form)) }));
}

/** Returns whether links of this driver can be scanned. */
export const canScan = async (driver) => (await api("GET", "discovery")).scans.some(({ name }) => name === driver);
