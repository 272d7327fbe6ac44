// The document page: shows the content to users with permission, and clears it when they leave the page.

import "./forms.js";
import { api } from "./console.js";
import { element } from "./elements.js";

const showButton = document.getElementById("look");
const output = document.getElementById("shown");
const errorNotice = document.getElementById("fault");
const { document: id } = document.getElementById("inside").dataset;

const line = (field) => element("tr", {}, element("td", {}, field.place), element("td", {}, field.name || ""), element("td", {}, field.text));

function part({ title = "", name = "", fields }) {
  return [element("h3", {}, title, name ? element("small", {}, name) : null),
    element("table", { className: "plain" }, element("tbody", {}, fields.map(line)))];
}

const rejection = ({ destination, text }) => [element("h3", {}, `Rejection response from ${destination}`),
  element("pre", { tabIndex: 0 }, text)];

function parts(content) {
  const nodes = content.parts?.length ? content.parts.flatMap(part) : [content.text
    ? element("pre", { tabIndex: 0 }, content.text)
    : element("p", { className: "empty" }, "This document is not text. Download the original to view it.")];
  if (content.trouble) nodes.unshift(element("p", { className: "notice uncertain" }, `Shown as text: ${content.trouble}`));
  if (content.is_cut) nodes.push(element("p", { className: "hint" }, "The content is truncated. Download the original to see all of it."));
  return [...(content.refusals ?? []).flatMap(rejection), ...nodes];
}

showButton?.addEventListener("click", async () => {
  showButton.disabled = true;
  try {
    output.replaceChildren(...parts(await api("GET", `documents/${id}/content`)));
    errorNotice.hidden = true;
  } catch (error) {
    errorNotice.textContent = error.message;
    errorNotice.hidden = false;
  }
  showButton.disabled = false;
});

addEventListener("pagehide", () => output?.replaceChildren());
