// Buttons with data-form='{"path": […]}' or '{"kind": "…"}' open an entry's form: see `openAndAnnounce`. The first click loads the form's modules.

import { noteRename } from "./renamed.js";

document.body.addEventListener("entry-saved", ({ detail: { path, savedPath } }) => path && noteRename(path, savedPath));

document.addEventListener("click", async ({ target }) => {
  const opener = target.closest("[data-form]");
  if (opener) (await import("./entry-form.js")).openAndAnnounce(JSON.parse(opener.dataset.form));
});

// Buttons with data-edit='[operations]' change the draft and open its review. The next element shows an error.
document.addEventListener("click", async ({ target }) => {
  const button = target.closest("[data-edit]");
  if (!button) return;
  const { edit, review } = await import("./draft.js");
  button.disabled = true;
  try {
    await edit(JSON.parse(button.dataset.edit));
    review();
  } catch (error) {
    button.nextElementSibling.textContent = `Cannot change the draft: ${error.message}`;
  }
  button.disabled = false;
});
