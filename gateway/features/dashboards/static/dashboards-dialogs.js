// The form dialog that all dashboard dialogs share, and the dialog for wall displays.

import { api, base } from "./console.js";
import { button, confirmClosing, openDialog } from "./dialogs.js";
import { element } from "./elements.js";

export const NAME_MAX = 60;

/** Returns a labelled control. */
export const field = (label, control, className = "field") => element("label", { className }, label, control);

/** Returns a select element. `options` are [value, text] pairs. */
export function select(name, options, chosen) {
  return element("select", { name }, options.map(([value, text]) => element("option", { value: String(value), selected: String(value) === String(chosen) }, text)));
}

/** Returns an input for the name of a dashboard, which becomes one segment of a URL. */
export function nameInput(value = "") {
  return element("input", {
    name: "name", value, required: true, maxLength: NAME_MAX, autocomplete: "off", pattern: "(?!\\s*\\.*\\s*$)[^\\/\\\\]+", title: "A name without / or \\",
  });
}

/**
 * Opens a dialog with a form, and calls `submit(form)`. An error is shown in the dialog, which keeps its input.
 * The dialog closes on success, unless `submit` returns false. Returns the dialog.
 */
export function openFormDialog({ id, title, content, label, submit }) {
  const failure = element("p", { className: "notice bad", role: "alert", hidden: true });
  const confirm = element("button", { className: "main" }, label);
  const onsubmit = async (event) => {
    event.preventDefault();
    confirm.disabled = true;
    failure.hidden = true;
    try {
      if (await submit(form) !== false) dialog.close("done");
    } catch (error) {
      Object.assign(failure, { hidden: false, textContent: error.message });
      failure.scrollIntoView({ block: "nearest" });
    }
    confirm.disabled = false;
  };
  let isEdited = false;
  const oninput = () => { isEdited = true; };
  const form = element("form", { onsubmit, oninput }, content, failure, element("div", { className: "dialog-actions" }, button("Cancel", () => cancel()), confirm));
  const dialog = openDialog(id, title, form);
  const cancel = confirmClosing(dialog, () => isEdited && form.isConnected);
  return dialog;
}

/** Explains wall displays, and lets an administrator create a display token with a link to this dashboard. */
export function openWallDialog(name, { makesTokens }) {
  const path = `dashboards/${encodeURIComponent(name)}`;
  const displayLink = (token) => `${new URL("display", base)}?page=dashboards/${encodeURIComponent(encodeURIComponent(name))}#${token}`;
  const intro = element("p", {}, "A wall display fills the screen with this dashboard. It is read-only, needs no login, and follows your edits. ",
    element("a", { href: new URL(`${path}?wall`, base).href }, "Show it that way here"), ".");
  const closeButton = () => element("div", { className: "dialog-actions" }, button("Close", () => dialog.close()));
  const linkField = (label, token) => field(label, element("textarea", { rows: 3, readOnly: true, onfocus: ({ target }) => target.select() }, displayLink(token)));
  const submit = async (form) => {
    const days = Number(form.elements.days.value) || null;
    const { token } = await api("POST", "tokens", { name: form.elements.name.value, opens_pages: true, days });
    dialog.fill("Wall display", linkField("Set this link as the home page of the display's browser", token),
      element("p", { className: "hint" }, "It is shown only once. Anyone who has it can view the console, until you remove the token on the Users page."), closeButton());
    dialog.querySelector("textarea").focus();
    return false;
  };
  const dialog = makesTokens
    ? openFormDialog({
      id: "wall-dialog", title: "Wall display", label: "Create link", submit,
      content: [intro,
        field("Name of the display", element("input", { name: "name", required: true, maxLength: 64, autocomplete: "off", placeholder: "hall-3-display", autofocus: true })),
        field("The link expires after", select("days", [[30, "30 days"], [365, "1 year"], [1825, "5 years"], [0, "never"]], 365))],
    })
    : openDialog("wall-dialog", "Wall display", intro,
      linkField("An administrator can create the link here. If you have a display token, put it in place of TOKEN", "TOKEN"), closeButton());
}
