// The System pages: restart, settings for an SD card, jobs, and the notice that shows the result of an action.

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

const SECONDS = { s: 1, m: 60, h: 3600, d: 86400 };

/** Returns the edit that raises the duration at `path` to `seconds`, or none if it is that long already. */
function atLeast(path, current, seconds) {
  const [, number, unit] = /^([\d.]+)\s?([smhd])$/.exec(current ?? "") ?? [];
  return number * SECONDS[unit] >= seconds ? [] : [{ op: "set", path, value: `${seconds}s` }];
}

document.getElementById("card-settings")?.addEventListener("click", () => attempt(async () => {
  const [{ edit, review }, { readEntry }] = await Promise.all([import("./draft.js"), import("./entry-schema.js")]);
  const [{ value: scan }, { value: journal }] = await Promise.all([readEntry(["scan", "normal"]), readEntry(["journal"])]);
  const edits = [ // as in config/starter.py
    ...atLeast(["scan", "normal", ...(scan?.every ? ["every"] : [])], scan?.every ?? scan, 10),
    ...atLeast(["journal", "commit"], journal?.commit, 5),
  ];
  showResult(edits.length ? "" : "The configuration or your draft has these settings already.");
  if (!edits.length) return;
  await edit(edits);
  review();
}));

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
