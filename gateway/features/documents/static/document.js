// The document page: shows the content or the edits to users with permission, and clears them when they leave the page.

import "./forms.js";
import "./resend-preview.js";
import { api, timeText } from "./console.js";
import { changeTable } from "./document-changes.js";
import { element, richText } from "./elements.js";
import { rejectedMessages } from "./rejected-messages.js";

const output = document.getElementById("shown");
const errorNotice = document.getElementById("fault");
const { document: id, source } = document.getElementById("inside").dataset;

const line = (field) => element("tr", {}, element("td", {}, field.place), element("td", {}, field.name || ""), element("td", {}, field.text));

function part({ title = "", name = "", fields }) {
  return [element("h3", {}, title, name ? element("small", {}, name) : null),
    element("table", { className: "plain" }, element("tbody", {}, fields.map(line)))];
}

const response = ({ destination, time, text }) => [
  element("h3", {}, `Response from ${destination}`, time ? element("small", {}, timeText(Date.parse(time))) : null),
  element("pre", { tabIndex: 0, className: "response" }, text)];

const acknowledgement = ({ time, text }) => [
  element("h3", {}, "The gateway's acknowledgement", element("small", {}, timeText(Date.parse(time)))),
  text ? element("pre", { tabIndex: 0, className: "response" }, text)
    : element("p", { className: "hint" }, "None was sent, because the message asked for none or is itself an acknowledgement.")];

function responses({ responses: all, left_out: leftOut, acknowledgement: sent }) {
  if (!all.length && !sent) return [element("p", { className: "empty" }, "No response is stored for this document.")];
  const older = leftOut ? [element("p", { className: "hint" }, `Older responses that are not shown: ${leftOut}.`)] : [];
  return [...(sent ? acknowledgement(sent) : []), ...older, ...all.flatMap(response)];
}

function parts(content) {
  const nodes = content.parts?.length ? content.parts.flatMap(part) : [content.text
    ? element("pre", { tabIndex: 0 }, content.text)
    : element("p", { className: "empty" }, "This document is not text. Download the original to view it.")];
  if (content.trouble) nodes.unshift(element("p", { className: "notice uncertain" }, `Shown as text: ${content.trouble}`));
  if (content.is_cut) nodes.push(element("p", { className: "hint" }, "The content is truncated. Download the original to see all of it."));
  return nodes;
}

const FAILURES = { failed: "be dead-lettered", dropped: "not be sent", waiting: "wait" };
const SUMMARIES = {
  unchanged: "The edit changes nothing in this document.",
  original: "Its route has no edit: it receives the original.",
};

function edits({ destination, outcome, reason, maps, changes, left_out: leftOut, part: title }) {
  const nodes = [element("h3", {}, `To ${destination}${title ? `, ${title}` : ""}`)];
  if (FAILURES[outcome]) return [...nodes, element("p", { className: `notice ${outcome === "failed" ? "bad" : "uncertain"}` }, richText(`The document would ${FAILURES[outcome]}: ${reason}`))];
  if (SUMMARIES[outcome]) nodes.push(element("p", { className: "hint" }, SUMMARIES[outcome]));
  if (reason) nodes.push(element("p", { className: "notice uncertain" }, `The edit applies, but ${reason}`));
  nodes.push(...changeTable(changes, leftOut));
  if (maps.length) nodes.push(element("p", { className: "hint" }, `It receives the output of ${maps.join(", ")}.`));
  return nodes;
}

function preview({ destinations }) {
  if (!destinations.length) return [element("p", { className: "empty" }, "No current route matches this document.")];
  return [element("p", { className: "hint" }, "This is what the current routes would send. An earlier delivery may have used other edits."),
    ...destinations.flatMap(edits)];
}

const buttons = [...document.querySelectorAll("#look, #responses, #rejected, #preview")];

function showOnClick(buttonId, resource, render) {
  document.getElementById(buttonId)?.addEventListener("click", async ({ currentTarget }) => {
    for (const button of buttons) button.disabled = true;
    try {
      output.replaceChildren(...render(await api("GET", `documents/${resource}`)));
      errorNotice.hidden = true;
    } catch (error) {
      errorNotice.textContent = error.message;
      errorNotice.hidden = false;
    }
    for (const button of buttons) button.disabled = false;
    currentTarget.focus();
  });
}

showOnClick("look", `${id}/content`, parts);
showOnClick("responses", `${id}/responses`, responses);
showOnClick("rejected", "rejected", ({ messages }) => rejectedMessages({ messages: messages.filter((message) => message.source === source) }));
showOnClick("preview", `${id}/preview`, preview);
addEventListener("pagehide", () => output?.replaceChildren());
