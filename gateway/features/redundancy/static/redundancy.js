// Moves or forces the active role of a pair.

import { api, gatewayNow, timeText } from "./console.js";
import { attempt, result, showResult } from "./system.js";

const FORCE = "Is the partner switched off, and will it stay off? If it is running, both gateways may write to devices. "
  + "Recent inhibits may be missing on this gateway. A resent command may run twice until the gateways have been in contact.";

let takeover = null; // the last change of the role on this page

async function change(action, body, question) {
  if (!window.confirm(question)) return;
  showResult("Changing the role …");
  const { active } = await api("POST", `redundancy/${action}`, body);
  const text = `Gateway ${active} took the role at ${timeText(gatewayNow() || Date.now())}.`;
  takeover = { active: String(active), text };
  showResult(text);
  document.body.dispatchEvent(new Event("refresh"));
}

// The result is removed once the page shows that it no longer holds.
document.body.addEventListener("htmx:afterSettle", () => {
  if (result?.textContent === takeover?.text && document.getElementById("pair")?.dataset.active !== takeover?.active) showResult("");
});

document.addEventListener("click", ({ target }) => {
  const button = target.closest("button");
  if (button?.id === "force") attempt(() => change("force", { partner_is_off: true }, FORCE));
  if (button?.id === "switch") {
    const to = Number(button.dataset.member);
    attempt(() => change("switch", { to }, `Make gateway ${to} active? Exclusive links are interrupted briefly.`));
  }
});
