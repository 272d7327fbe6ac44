// Shows what a retry or replay would do. Its dialog cannot be confirmed until the preview has ended.

import "./forms.js";
import { api } from "./console.js";
import { element } from "./elements.js";

const EXCEPTIONS_MAX = 5;
let latestRequest = 0;

function describe({ documents, decisions }) {
  const exceptions = decisions.filter(({ reason }) => reason);
  const notices = exceptions.slice(0, EXCEPTIONS_MAX).map(({ id, is_sent: isSent, reason }) => element("p",
    { className: isSent ? "notice bad" : "notice uncertain" }, isSent ? `Warning: ${reason}. If you send it anyway, the audit log records that.` : `${id} is held back: ${reason}.`));
  if (exceptions.length > EXCEPTIONS_MAX) notices.push(element("p", { className: "hint" }, `And ${exceptions.length - EXCEPTIONS_MAX} more.`));
  const warned = element("input", { type: "hidden", name: "warned_of", value: JSON.stringify(exceptions.filter(({ is_sent: isSent }) => isSent).map(({ id }) => id)) });
  warned.dataset.type = "json";
  return [element("p", {}, `Documents that will be sent: ${documents}.`), ...notices, warned];
}

function laterVersionsOption(output) {
  const box = element("input", { type: "checkbox", name: "with_later_versions" });
  box.dataset.type = "flag";
  box.addEventListener("change", () => preview(output));
  const label = element("label", { className: "check" });
  label.append(box, " Send documents that are partly current, then send their later versions again");
  return label;
}

async function preview(output) {
  latestRequest += 1;
  const number = latestRequest;
  const form = output.closest("form");
  const confirm = form.querySelector("button.main");
  const action = form.elements.do.value;
  confirm.disabled = ["retry", "replay"].includes(action);
  output.replaceChildren();
  if (!confirm.disabled) return;
  output.append(element("p", { className: "hint" }, "Checking routes and later versions…"));
  const option = form.elements.with_later_versions;
  const request = { do: action, ids: JSON.parse(form.elements.ids?.value ?? "[]"), as_of: form.elements.as_of?.value, with_later_versions: option?.checked, preview: true };
  const result = await api("PUT", `documents/queues/${encodeURIComponent(form.dataset.id)}`, request).catch((error) => ({ error }));
  if (number !== latestRequest) return;
  output.replaceChildren(...(result.error ? [element("p", { className: "notice bad" }, `The check failed: ${result.error.message}`)] : describe(result)));
  if (!option && result.decisions?.some((decision) => decision.is_partly_current)) output.before(laterVersionsOption(output));
  confirm.disabled = false;
}

for (const output of document.querySelectorAll(".resend-preview")) {
  const form = output.closest("form");
  form.addEventListener("reset", () => form.elements.with_later_versions?.closest("label").remove());
  form.addEventListener("filled", () => preview(output));
}
