// The buttons of history_notice.html, with which an engineer turns the history on.

document.addEventListener("click", async ({ target: button }) => {
  if (button.id !== "keep-history") return;
  const text = button.previousElementSibling;
  text.setAttribute("role", "status");
  button.disabled = true;
  try {
    const { edit, review } = await import("./draft.js");
    await edit([{ op: "set", path: ["journal", "history", "keep"], value: "30d" }]);
    text.textContent = "No history is kept yet. It is turned on in your draft, and starts when you apply the draft.";
    review();
  } catch (error) {
    text.textContent = `Cannot turn the history on: ${error.message}`;
  }
  button.disabled = false;
});
