// One document: its content, for those who have the right. Nothing of it stays when the page is left.

import "./forms.js";
import { api } from "./console.js";
import { element } from "./elements.js";

const look = document.getElementById("look");
const shown = document.getElementById("shown");
const fault = document.getElementById("fault");
const { document: id } = document.getElementById("inside").dataset;

const line = (field) => element("tr", {}, element("td", {}, field.place), element("td", {}, field.name || ""), element("td", {}, field.text));

function part({ title = "", name = "", fields }) {
  return [element("h3", {}, title, name ? element("small", {}, name) : null),
    element("table", { className: "plain" }, element("tbody", {}, fields.map(line)))];
}

const refusal = ({ destination, text }) => [element("h3", {}, `What ${destination} said when it refused it`),
  element("pre", { tabIndex: 0 }, text)];

function parts(found) {
  const made = found.parts?.length ? found.parts.flatMap(part) : [found.text
    ? element("pre", { tabIndex: 0 }, found.text)
    : element("p", { className: "empty" }, "This is no text: load the original.")];
  if (found.trouble) made.unshift(element("p", { className: "notice uncertain" }, `Shown as text: ${found.trouble}`));
  if (found.is_cut) made.push(element("p", { className: "hint" }, "There is more: load the original."));
  return [...(found.refusals ?? []).flatMap(refusal), ...made];
}

look?.addEventListener("click", async () => {
  look.disabled = true;
  try {
    shown.replaceChildren(...parts(await api("GET", `documents/${id}/content`)));
    fault.hidden = true;
  } catch (error) {
    fault.textContent = error.message;
    fault.hidden = false;
  }
  look.disabled = false;
});

addEventListener("pagehide", () => shown?.replaceChildren());
