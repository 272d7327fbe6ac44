// Moves or forces the active role of a pair.

import { api } from "./console.js";
import { attempt, showResult } from "./system.js";

const FORCE = "Is the partner switched off, and will it stay off? If it is running, both gateways may write to devices. "
  + "Recent inhibits may be missing on this gateway. A resent command may run twice until the gateways have been in contact.";

async function change(action, body, question) {
  if (!window.confirm(question)) return;
  showResult("Changing the role …");
  const { active } = await api("POST", `redundancy/${action}`, body);
  showResult(`Gateway ${active} took the role.`);
  document.body.dispatchEvent(new Event("refresh"));
}

document.addEventListener("click", ({ target }) => {
  const button = target.closest("button");
  if (button?.id === "force") attempt(() => change("force", { partner_is_off: true }, FORCE));
  if (button?.id === "switch") {
    const to = Number(button.dataset.member);
    attempt(() => change("switch", { to }, `Make gateway ${to} active? Exclusive links are interrupted briefly.`));
  }
});
