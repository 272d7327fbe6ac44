// The System pages: restart, jobs, and the notice that shows the result of an action.

import { api } from "./console.js";

export const result = document.getElementById("result");

export function showResult(text, isError = false) {
  result.hidden = !text;
  result.classList.toggle("bad", isError);
  result.textContent = text;
}

/** Runs `work()`, and shows the error if it fails. */
export async function attempt(work) {
  try {
    await work();
  } catch (error) {
    showResult(`${error.message}.`, true);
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
  showResult("The gateway is restarting …");
  while ((await api("GET", "status").catch(() => ({ started }))).started === started) {
    await new Promise((done) => { setTimeout(done, 500); });
  }
  location.reload();
}));
