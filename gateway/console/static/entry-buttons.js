// Buttons with data-form='{"path": […]}' or '{"kind": "…"}' open an entry's form. The first click loads the form's modules.

document.addEventListener("click", async ({ target }) => {
  const opener = target.closest("[data-form]");
  if (opener) (await import("./entry-form.js")).openAndAnnounce(JSON.parse(opener.dataset.form));
});
