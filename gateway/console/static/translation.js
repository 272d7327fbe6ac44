// The Translation page: previews how the gateway translates pasted registers, messages and documents.

import { api } from "./console.js";
import { element } from "./elements.js";

const result = document.getElementById("result");

function text(value) {
  if (value === null || value === undefined) return "no value";
  if (typeof value === "number") return Number.isInteger(value) ? String(value) : String(Number(value.toPrecision(7)));
  return typeof value === "object" ? JSON.stringify(value) : String(value);
}

/** Parse decimal registers. The API takes numbers for a whole device, and hexadecimal bytes for a single tag. */
const numbers = (data) => data.split(/[\s,;]+/).filter(Boolean).map(Number);
const asBytes = (data) => numbers(data).map((number) => number.toString(16).padStart(4, "0")).join(" ");

function table(titles, rows) {
  return element("table", {}, element("thead", {}, element("tr", {}, titles.map((title) => element("th", {}, title)))),
    element("tbody", {}, rows.map((cells) => element("tr", {}, cells.map((cell) => element("td", {}, cell))))));
}

function messages(list) {
  return list.map((message) => element("div", { className: "card" }, element("b", {}, message.topic), message.uplink ? ` to ${message.uplink}` : "",
    element("pre", {}, message.payload), message.report ? element("small", {}, message.report) : null));
}

const translators = {
  async tag(form) {
    const query = new URLSearchParams({ tag: form.tag.value.trim() });
    const data = form.data.value.trim();
    if (data) query.set("raw", form.decimal.checked ? asBytes(data) : data);
    const response = await api("GET", `explain?${query}`);
    return [
      element("p", { className: "large" }, `${text(response.value)} ${response.unit || ""} `, response.text ? element("small", {}, response.text) : null),
      table(["Step", "Value", "Details"], (response.steps || []).map((step) => [step.name, step.value === undefined ? "" : text(step.value), step.how])),
      element("h2", {}, "Published"), ...messages(response.messages || []),
      response.messages?.length ? null : element("p", { className: "hint" }, "No rule publishes it."),
    ];
  },
  async registers(form) {
    const [kind, ...name] = form.by.value.split(":");
    const given = {};
    for (const line of form.given.value.split("\n").filter((line) => line.trim())) {
      const [, address, data] = /^\s*((?:[\w.-]+:)?\s*[\w.]+)\s*[:=]\s*(.*)$/.exec(line) || [];
      if (!address) throw new Error(`found ${line.trim()}, expected ADDRESS: REGISTERS, such as ir:0: 4366 3334`);
      given[address.replace(/\s/g, "")] = form.decimal.checked ? numbers(data) : data;
    }
    const response = await api("POST", "translate/registers", { given, [kind]: name.join(":") });
    return [
      table(["Tag", "Value", "Unit", "Quality", "Description"], response.tags.map((tag) => [tag.tag, text(tag.value), tag.unit, tag.quality, tag.description])),
      response.messages.length ? element("h2", {}, "Published") : null, ...messages(response.messages),
    ];
  },
  async message(form) {
    const response = await api("POST", "translate/message", { topic: form.topic.value, payload: form.payload.value });
    return [
      element("p", { className: "large" }, `${response.tag} ← ${text(response.value)}`),
      response.sent.length ? table(["Request to the device"], response.sent.map((request) => [element("code", {}, request)])) : null,
    ];
  },
  async document(form) {
    const response = await api("POST", "translate/document", { map: form.map.value, text: form.text.value });
    return response.length ? messages(response) : [element("p", { className: "hint" }, "The map produces no message for this document.")];
  },
};

for (const [inputType, translate] of Object.entries(translators)) {
  const form = document.getElementById(inputType);
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    try {
      result.replaceChildren(...(await translate(form.elements)).filter(Boolean));
    } catch (error) {
      result.replaceChildren(element("p", { className: "notice bad", role: "alert" }, error.message));
    }
  });
  document.getElementById(`way-${inputType}`).onclick = () => choose(inputType);
}

function choose(inputType) {
  for (const name of Object.keys(translators)) {
    document.getElementById(name).hidden = name !== inputType;
    document.getElementById(`way-${name}`).setAttribute("aria-pressed", String(name === inputType));
  }
  result.replaceChildren();
}

for (const button of document.querySelectorAll(".maps button")) {
  button.onclick = async () => {
    const { map } = button.closest("tr").dataset;
    button.disabled = true;
    let outcome;
    try {
      const response = await api("POST", `maps/${encodeURIComponent(map)}/cases`);
      outcome = response.faults.length ? element("span", { className: "fault" }, response.faults.join("\n")) : `all ${response.cases} passed`;
    } catch (error) {
      outcome = element("span", { className: "fault" }, error.message);
    }
    button.replaceWith(outcome);
  };
}
