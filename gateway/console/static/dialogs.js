// Dialogs and stylesheets for modules that any page may load.

import { element } from "./elements.js";

const stylesheets = new Map();

/** Adds a stylesheet from the folder of the scripts, unless the page has it. Resolves when it has loaded or failed. */
export function useStyles(name) {
  const { href } = new URL(name, import.meta.url);
  if (!stylesheets.has(name) && ![...document.querySelectorAll("link")].some((link) => link.href === href)) {
    stylesheets.set(name, new Promise((resolve) => document.head.append(element("link", { rel: "stylesheet", href, onload: resolve, onerror: resolve }))));
  }
  return stylesheets.get(name);
}

export const button = (label, onclick, className = null) => element("button", { type: "button", className, onclick }, label);

/** Opens a modal dialog, which is removed when it closes. `dialog.fill(title, ...content)` replaces its content. */
export function openDialog(id, title, ...content) {
  const dialog = element("dialog", { id, "aria-labelledby": `${id}-title` });
  dialog.fill = (heading, ...children) => dialog.replaceChildren(element("h2", { id: `${id}-title` }, heading), ...children.flat().filter(Boolean));
  dialog.addEventListener("close", () => dialog.remove());
  dialog.fill(title, ...content);
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/** Asks a question, and calls `act()` if the user agrees. An error stays in the dialog. Resolves to whether it succeeded. */
export function ask({ title, text, label, act, refusal = "Cancel" }) {
  return new Promise((resolve) => {
    const failure = element("p", { className: "notice bad", role: "alert", hidden: true });
    const agree = button(label, async () => {
      agree.disabled = true;
      try {
        await act();
        dialog.close("done");
      } catch (error) {
        Object.assign(failure, { hidden: false, textContent: error.message });
        agree.disabled = false;
      }
    }, "main");
    const dialog = openDialog("question", title, element("p", {}, text), failure,
      element("div", { className: "dialog-actions" }, button(refusal, () => dialog.close()), agree));
    dialog.addEventListener("close", () => resolve(dialog.returnValue === "done"));
  });
}

/** Returns the function for a dialog's Cancel button. Like the Escape key, it asks first while `isEdited()` is true. */
export function confirmClosing(dialog, isEdited) {
  async function close() {
    const question = { title: "Close the form?", text: "What you have entered is lost.", label: "Close", refusal: "Keep editing", act() {} };
    if (!isEdited() || await ask(question)) dialog.close();
  }
  dialog.addEventListener("cancel", (event) => {
    if (event.target !== dialog || !isEdited() || !event.cancelable) return;
    event.preventDefault();
    close();
  });
  return close;
}
