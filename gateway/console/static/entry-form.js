// The dialog that adds and edits entries of the configuration.

import { editorUrl } from "./configuration-review.js";
import { button, confirmClosing, openDialog, useStyles } from "./dialogs.js";
import { edit } from "./draft.js";
import { element, helpLink, richText } from "./elements.js";
import { faultElsewhere, faultText, sentence } from "./entry-faults.js";
import { planEdit, planNew } from "./entry-plans.js";
import { removeEntry } from "./entry-removal.js";
import { componentPath, loadForms } from "./entry-schema.js";
import { connectionTest } from "./entry-test.js";
import { toJson } from "./json.js";
import { scanAdvice, selectScan } from "./scan-advice.js";

const editorLink = (place) => element("a", { href: editorUrl(place) }, "Open the editor");
const notice = (level, text, place) => element("p", { className: `notice ${level}` }, richText(sentence(text)), " ", place ? editorLink(place) : null);

/** Returns the topic of the manual for a plan: its section of the configuration, and its driver or kind. */
function helpTopic({ main: { entry, parent, choice }, driver }) {
  const [section, , key, , tagKey] = entry?.path ?? parent;
  if (key === "alarm" || tagKey === "alarm") return "alarm";
  if (choice?.kind === "server") return `expose/${choice.fixed.driver}`;
  return `${key === "tags" ? key : section}/${choice?.driver ?? choice?.fixed?.driver ?? choice?.fixed?.kind ?? driver ?? ""}`;
}

class EntryForm {
  constructor(dialog, { forms, secrets }, plan) {
    Object.assign(this, { dialog, forms, secrets, plan, isEdited: false, isBusy: false, savedPath: null });
    this.failures = element("div", { role: "alert", className: "failures" });
    this.test = plan.hasTest ? connectionTest((...args) => this.attempt(...args), (keys) => this.askAgain(keys), () => Object.assign({}, ...plan.parts().map((part) => part.labels)), plan.extendTest) : null;
    const advice = plan.scannedDevices && scanAdvice(() => this.adviceRequest(), (scan) => selectScan(this.node, scan));
    const save = element("button", { className: "main", disabled: Boolean(plan.readOnly) }, plan.saveLabel ?? "Save to draft");
    const remove = plan.removal && !plan.readOnly ? button("Remove …", () => this.remove(remove), "quiet danger") : null;
    const currentHelp = () => helpLink(helpTopic(plan), "Help", { className: "button quiet" });
    const help = currentHelp();
    this.node = element("form", { noValidate: true },
      plan.about ? element("p", { className: "hint" }, plan.about) : null,
      plan.readOnly ? notice("uncertain", plan.readOnly.read_only, plan.readOnly) : null,
      plan.notice ? notice("", plan.notice.text, plan.notice.place) : null,
      element("fieldset", { disabled: Boolean(plan.readOnly) }, plan.nodes), this.failures, this.test?.result,
      element("div", { className: "dialog-actions" }, advice?.node, element("span", { className: "start actions" }, this.test?.button, remove, help), button("Cancel", confirmClosing(dialog, () => this.isEdited)), save));
    advice?.update();
    this.node.addEventListener("input", () => {
      this.isEdited = true;
      this.test?.clear();
      advice?.update();
      help.href = currentHelp().href; // the protocol may have changed
    });
    this.node.addEventListener("submit", (event) => {
      event.preventDefault();
      this.attempt(save, async (request) => {
        const operations = plan.beforeSave ? await plan.beforeSave(request, save) : request.operations;
        if (operations) await this.save({ ...request, operations });
      });
    });
  }

  request() {
    const { plan } = this;
    if (plan.readOnly) return { path: plan.main.path() };
    const operations = plan.operations?.() ?? plan.parts().flatMap((part) => part.operations());
    const text = toJson(operations);
    return { path: plan.main.path(), operations, secrets: Object.fromEntries([...this.secrets].filter(([name]) => text.includes(`"credential:${name}"`))) };
  }

  adviceRequest() {
    const devices = this.node.elements["defaults.scan"] ? this.plan.scannedDevices() : [];
    const { operations, secrets } = this.request();
    return devices.length ? { devices, operations, secrets } : null;
  }

  async save({ operations, secrets }) {
    const { paths } = await edit(operations, secrets);
    this.savedPath = this.plan.main.entry ? this.plan.main.path() : paths[0];
    this.dialog.close();
  }

  async remove(control) {
    await this.whileBusy(control, async () => await removeEntry(this.forms, this.plan.removal) && this.dialog.close());
  }

  attempt(control, work) {
    return this.whileBusy(control, () => work(this.request()));
  }

  async whileBusy(control, work) {
    if (this.isBusy || this.node.querySelector("input[aria-busy]")) return; // or a file is being uploaded
    this.isBusy = true;
    control.setAttribute("aria-busy", "true");
    this.clearErrors();
    try {
      await work();
    } catch (error) {
      this.showErrors(error);
    } finally {
      this.isBusy = false;
      control.removeAttribute("aria-busy");
    }
  }

  clearErrors() {
    this.failures.replaceChildren();
    for (const node of this.node.querySelectorAll("fieldset :is(.error, .notice.bad)")) Object.assign(node, { textContent: "", hidden: node.matches(".notice") });
    for (const input of this.node.querySelectorAll("[aria-invalid]")) input.removeAttribute("aria-invalid");
  }

  /** Shows each fault at its field, and the others below the fields. */
  showErrors(error) {
    const faults = error.faults ?? error.problem?.faults ?? [];
    if (error.field) error.field.showError(error.message);
    else if (!faults.length) this.failures.append(notice("bad", error.message));
    const shown = new Set();
    for (const fault of faults) {
      const targets = this.plan.parts().map((part) => part.find(fault)).filter(Boolean);
      const target = targets.find((candidate) => !candidate.operations) ?? targets.at(-1); // a field is more precise than a part
      const message = target ? faultText(fault, target.labels, !target.operations) : faultElsewhere(fault, this.forms.collections);
      if (shown.has(message) && this.plan.operations) continue;
      shown.add(message);
      if (target) target.showError(message);
      else this.failures.append(notice("bad", message, fault));
    }
    const first = this.node.querySelector(".error:not(:empty), .notice.bad:not([hidden])");
    first?.closest(".field")?.querySelector("input, select, textarea")?.focus({ preventScroll: true });
    first?.scrollIntoView({ block: "center" });
  }

  askAgain(keys) {
    for (const key of keys) {
      const fields = this.plan.parts().map((part) => part.control.find([key]));
      fields.find(Boolean)?.showError("Type it again to test it with these settings.");
    }
  }
}

/**
 * Opens the form for the value at `path`, or for a new entry of `kind` with the initial values `preset`.
 * Resolves to the saved path, or to null. `plan(form, request)` builds a form of another kind.
 */
export async function openForm(request, plan = request.kind ? planNew : planEdit) {
  await useStyles("entry-form.css");
  const previous = document.getElementById("entry-form");
  if (previous?.open) return null;
  previous?.remove(); // its close event is still queued
  const dialog = openDialog("entry-form", request.title ?? "Loading …", element("p", { className: "hint", "aria-busy": "true" }, "The form is being prepared."));
  dialog.className = "wide";
  const closed = new Promise((resolve) => dialog.addEventListener("close", resolve));
  let form = null;
  try {
    const shared = { forms: await loadForms(), secrets: new Map() };
    if (request.component) request.path = await componentPath(shared.forms, request);
    form = new EntryForm(dialog, shared, await plan(shared, request));
    dialog.fill(request.title ?? form.plan.title, form.node);
    dialog.querySelector(":is(input, select):enabled")?.focus();
    if (request.isTested) form.test?.button.click();
  } catch (error) {
    dialog.fill("Cannot open the form", notice("bad", error.message, error.place ?? {}), element("div", { className: "dialog-actions" }, button("Close", () => dialog.close())));
  }
  await closed;
  return form?.savedPath ?? null;
}

/**
 * Opens a form, and announces a saved entry with the event `entry-saved` on the body.
 * Instead of a path, the request may have the `component` and `name` of a running part. With `isTested`, Test starts at once.
 */
export async function openAndAnnounce(request) {
  const choice = request.kind === "device" && !request.preset ? await (await import("./device-catalogue.js")).chooseDeviceType() : request;
  const opened = { ...request, preset: choice?.preset }; // it receives the path of a component
  const path = choice && await openForm(opened, choice.plan);
  if (path) document.body.dispatchEvent(new CustomEvent("entry-saved", { detail: { ...opened, savedPath: path } }));
}

/** Opens the form that the URL asks for with ?add=KIND. A reload does not open it again. */
export function openRequestedForm() {
  const url = new URL(location.href);
  const kind = url.searchParams.get("add");
  if (!kind) return;
  url.searchParams.delete("add");
  history.replaceState(null, "", url);
  openAndAnnounce({ kind });
}
