// Renders the messages that sources have rejected, for the Documents page and for a document's page.

import { timeText } from "./console.js";
import { element } from "./elements.js";

const block = (title, text) => [element("p", { className: "hint" }, title), element("pre", { tabIndex: 0, className: "response" }, text)];

const message = ({ source, time, sender, reason, size_bytes: size, text, is_truncated: isTruncated, acknowledgement }) =>
  element("details", { className: "rejected" },
    element("summary", {}, reason, element("small", {}, `${timeText(Date.parse(time))}, from ${sender} at ${source}`)),
    text ? block(isTruncated ? `The start of the message, which has ${size} bytes` : "Message", text)
      : element("p", { className: "hint" }, "The message was not read."),
    acknowledgement ? block("Acknowledgement", acknowledgement) : element("p", { className: "hint" }, "No acknowledgement was sent."));

export const rejectedMessages = ({ messages }) => (messages.length ? messages.map(message)
  : [element("p", { className: "empty" }, "No rejected message is stored.")]);
