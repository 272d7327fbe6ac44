// Backup, restore and factory reset.

import { api, base, guard, timeText } from "./console.js";
import { attempt, result, showResult } from "./system.js";

const CHUNK_BYTES = 1_000_000; // nginx accepts 1 MiB by default

/** Fills the list with this id, and hides it if there are no lines. */
function showList(id, lines) {
  const list = document.getElementById(id);
  list.replaceChildren(...lines.map((line) => Object.assign(document.createElement("li"), {
    textContent: `${line[0].toUpperCase()}${line.slice(1)}.`,
  })));
  list.hidden = !lines.length;
  return list;
}

// Move the result notice below the form that was submitted.
document.addEventListener("submit", ({ target }) => { if (result) target.after(result); }, true);

document.getElementById("back-up")?.addEventListener("submit", (event) => {
  event.preventDefault();
  attempt(async () => {
    const fields = event.target.elements;
    await api("POST", "backup", { passphrase: fields.passphrase.value, without_history: fields.without_history.checked });
    event.target.reset();
    showResult("");
    document.body.dispatchEvent(new Event("refresh"));
  });
});

const restoreForm = document.getElementById("restore");
const confirmForm = document.getElementById("confirm");
let isBusy = false;
guard(() => isBusy || (confirmForm && !confirmForm.hidden));

async function upload(file) {
  const progress = document.getElementById("progress");
  progress.hidden = false;
  for (let from = 0; from === 0 || from < file.size; from += CHUNK_BYTES) {
    await api("PUT", `restore/file?from=${from}`, file.slice(from, from + CHUNK_BYTES));
    progress.value = Math.min(1, (from + CHUNK_BYTES) / file.size);
  }
  progress.hidden = true;
}

/** Polls a job until it ends. Tolerates a period without responses, because the gateway may restart during the job. */
async function waitForJob({ id }) {
  for (;;) {
    const job = await api("GET", `jobs/${id}`).catch((error) => { if (error.status && error.status !== 503) throw error; });
    const last = job?.lines.at(-1) || "";
    if (job?.state === "done") return job;
    if (job && job.state !== "running") throw new Error(last || `job ${job.state}`);
    if (last) showResult(`${last} …`);
    await new Promise((done) => { setTimeout(done, 500); });
  }
}

restoreForm?.addEventListener("submit", (event) => {
  event.preventDefault();
  confirmForm.hidden = true;
  attempt(async () => {
    isBusy = true;
    showResult("Uploading and verifying the file …");
    try {
      await upload(restoreForm.elements.file.files[0]);
      const { backup } = await waitForJob(await api("POST", "restore/look", { passphrase: restoreForm.elements.passphrase.value }));
      confirmForm.dataset.version = backup.created_ms;
      const created = timeText(backup.created_ms);
      document.getElementById("contents").textContent = `Backup of ${backup.gateway || "a gateway"}, created ${created} by version ${backup.version}: `
        + `${backup.files} files, ${(backup.size / 1e6).toFixed(1)} MB, integrity verified.`
        + (backup.missing.length ? ` These secrets are not in the backup, and are kept if this gateway has them: ${backup.missing.join(", ")}.` : "")
        + (backup.lacks_documents ? " The backup contains no documents or patients; those on this gateway are kept." : "");
      showList("warnings", backup.warnings);
      showList("set-aside", backup.set_aside);
      document.getElementById("kept").textContent = backup.kept.length ? `It keeps what is newer than the backup: ${backup.kept.join("; ")}.` : "";
      showList("notes", []);
      confirmForm.elements.scope.value = backup.is_from_another_machine ? "full" : "configuration";
      confirmForm.dispatchEvent(new Event("change"));
      confirmForm.hidden = false;
      showResult("");
    } finally {
      isBusy = false;
    }
  });
});

confirmForm?.addEventListener("change", () => {
  document.getElementById("full").hidden = confirmForm.elements.scope.value !== "full";
});

confirmForm?.addEventListener("submit", (event) => {
  event.preventDefault();
  attempt(async () => {
    const job = await api("POST", "restore", {
      gateway: confirmForm.elements.gateway.value.trim(), passphrase: restoreForm.elements.passphrase.value,
      configuration_only: confirmForm.elements.scope.value !== "full",
    }, { version: confirmForm.dataset.version });
    confirmForm.hidden = true;
    const { lines } = await waitForJob(job);
    showResult(`Restored: ${lines.at(-1)}.`);
    result.after(showList("notes", lines.slice(0, -1)));
  });
});

const resetForm = document.getElementById("reset");

/** Redirects to the login page once the reset has removed all administrators. */
async function goToLoginPage() {
  const entry = await fetch(new URL("api/v1/entry", base)).then((response) => response.json()).catch(() => null);
  if (entry?.has_administrator === false) location.assign(new URL("login", base));
  else setTimeout(goToLoginPage, 2000);
}

resetForm?.addEventListener("submit", (event) => {
  event.preventDefault();
  attempt(async () => {
    await api("POST", "reset", { gateway: resetForm.elements.gateway.value.trim() });
    showResult("");
    document.body.dataset.kind = "none"; // the reset deletes all passwords, so do not prompt for one
    for (const section of document.querySelectorAll("section.card")) if (!section.contains(resetForm)) section.remove();
    resetForm.remove();
    const done = document.getElementById("reset-done");
    done.hidden = false;
    done.focus();
    setTimeout(goToLoginPage, 2000);
  });
});
