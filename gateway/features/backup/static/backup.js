// Backup, restore and factory reset.

import { api, base, guard, timeText } from "./console.js";
import { attempt, result, tell } from "./system.js";

const PIECE_BYTES = 4 << 20;

/** Fills the list with this id, and hides it if there are no lines. */
function showList(id, lines) {
  const list = document.getElementById(id);
  list.replaceChildren(...lines.map((line) => Object.assign(document.createElement("li"), {
    textContent: `${line[0].toUpperCase()}${line.slice(1)}.`,
  })));
  list.hidden = !lines.length;
  return list;
}

// What it says stands below the form that asked, where people look.
document.addEventListener("submit", ({ target }) => { if (result) target.after(result); }, true);

document.getElementById("back-up")?.addEventListener("submit", (event) => {
  event.preventDefault();
  attempt(async () => {
    await api("POST", "backup", { passphrase: event.target.elements.passphrase.value });
    event.target.reset();
    tell("");
    document.body.dispatchEvent(new Event("refresh"));
  });
});

const restoring = document.getElementById("restore");
const confirming = document.getElementById("confirm");
let isBusy = false;
guard(() => isBusy || (confirming && !confirming.hidden));

async function upload(file) {
  const progress = document.getElementById("progress");
  progress.hidden = false;
  for (let from = 0; from === 0 || from < file.size; from += PIECE_BYTES) {
    const response = await fetch(new URL(`api/v1/restore/file?from=${from}`, base), {
      method: "PUT", headers: { "X-CSRF-Token": document.body.dataset.csrf }, body: file.slice(from, from + PIECE_BYTES),
    });
    if (!response.ok) throw new Error((await response.json()).detail);
    progress.value = Math.min(1, (from + PIECE_BYTES) / file.size);
  }
  progress.hidden = true;
}

/** What became of a job. It may be one during which the gateway begins again: then nobody answers for a while. */
async function ended({ id }) {
  for (;;) {
    const job = await api("GET", `jobs/${id}`).catch((error) => { if (error.status && error.status !== 503) throw error; });
    const last = job?.lines.at(-1) || "";
    if (job?.state === "done") return job;
    if (job && job.state !== "running") throw new Error(last || `this was ${job.state}`);
    if (last) tell(`${last} …`);
    await new Promise((done) => { setTimeout(done, 500); });
  }
}

restoring?.addEventListener("submit", (event) => {
  event.preventDefault();
  confirming.hidden = true;
  attempt(async () => {
    isBusy = true;
    tell("Loading the file up, and reading all of it …");
    try {
      await upload(restoring.elements.file.files[0]);
      const { backup: found } = await ended(await api("POST", "restore/look", { passphrase: restoring.elements.passphrase.value }));
      const made = timeText(found.created_ms);
      document.getElementById("contents").textContent = `It is a backup of ${found.gateway || "a gateway"}, made ${made} by version ${found.version}: `
        + `${found.files} files, ${(found.size / 1e6).toFixed(1)} MB, all sound.`
        + (found.missing.length ? ` These secrets are not in it, and stay if this gateway has them: ${found.missing.join(", ")}.` : "")
        + (found.lacks_documents ? " Documents and patients are not in it; those of this gateway stay." : "");
      showList("warnings", found.warnings);
      showList("notes", []);
      confirming.hidden = false;
      tell("");
    } finally {
      isBusy = false;
    }
  });
});

confirming?.addEventListener("submit", (event) => {
  event.preventDefault();
  attempt(async () => {
    const job = await api("POST", "restore", {
      gateway: confirming.elements.gateway.value.trim(), passphrase: restoring.elements.passphrase.value,
    });
    confirming.hidden = true;
    const { lines } = await ended(job);
    tell(`Restored: ${lines.at(-1)}.`);
    result.after(showList("notes", lines.slice(0, -1)));
  });
});

const resetting = document.getElementById("reset");

/** Leads to the first page once nobody is administrator any more. */
async function goToFirstPage() {
  const found = await fetch(new URL("api/v1/entry", base)).then((response) => response.json()).catch(() => null);
  if (found?.has_administrator === false) location.assign(new URL("login", base));
  else setTimeout(goToFirstPage, 2000);
}

resetting?.addEventListener("submit", (event) => {
  event.preventDefault();
  attempt(async () => {
    await api("POST", "reset", { gateway: resetting.elements.gateway.value.trim() });
    tell("");
    document.body.dataset.kind = "none"; // there is no password to ask for any more
    for (const section of document.querySelectorAll("section.card")) if (!section.contains(resetting)) section.remove();
    resetting.remove();
    const done = document.getElementById("reset-done");
    done.hidden = false;
    done.focus();
    setTimeout(goToFirstPage, 2000);
  });
});
