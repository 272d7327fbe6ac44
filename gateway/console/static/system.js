// The pages below System: restart, jobs, and the line that shows the result of an action.

import { api } from "./console.js";

export const result = document.getElementById("result");

export function tell(text, isFault = false) {
  result.hidden = !text;
  result.classList.toggle("bad", isFault);
  result.textContent = text;
}

/** Does something, and says why it does not work where it does not. */
export async function attempt(work) {
  try {
    await work();
  } catch (error) {
    tell(`${error.message}.`, true);
  }
}

document.addEventListener("click", ({ target }) => {
  const { job } = target.closest("button")?.dataset || {};
  if (job) attempt(async () => {
    await api("DELETE", `jobs/${job}`);
    document.body.dispatchEvent(new Event("refresh"));
  });
});

document.getElementById("restart")?.addEventListener("click", ({ target }) => attempt(async () => {
  if (!window.confirm("Restart the gateway now? All connections are interrupted for a few seconds.")) return;
  const { started } = await api("GET", "status");
  await api("POST", "restart", {});
  target.disabled = true;
  tell("The gateway is restarting …");
  while ((await api("GET", "status").catch(() => ({ started }))).started === started) {
    await new Promise((done) => { setTimeout(done, 500); });
  }
  location.reload();
}));
