// Transfers the leadership of the cluster.

import { api, gatewayNow, timeText } from "./console.js";
import { attempt, showResult } from "./system.js";

document.addEventListener("click", ({ target }) => {
  const { lead } = target.closest("button")?.dataset || {};
  if (lead) attempt(async () => {
    await api("PUT", "cluster", { do: "transfer", member: Number(lead) });
    showResult(`Requested a leadership transfer to member ${lead} at ${timeText(gatewayNow() || Date.now())}.`);
  });
});
