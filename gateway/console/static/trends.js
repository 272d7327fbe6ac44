// The Trends page. The selected tags and time range are stored in the URL.

import { api, base, timeText } from "./console.js";
import { colour, Trend } from "./trend.js";

const address = new URL(location.href);
const legend = document.getElementById("legend");
const rows = () => [...legend.querySelectorAll("tr[data-name]")];
const buttons = [...document.querySelectorAll("[data-span]")];

/** Reloads the page with these tags and the same time range. */
function reloadWithTags(names) {
  address.searchParams.delete("tag");
  for (const name of names) address.searchParams.append("tag", name);
  location.replace(address);
}

function moved(trend) {
  address.searchParams.set("span", Math.round(trend.span));
  if (trend.end === null) address.searchParams.delete("to");
  else address.searchParams.set("to", Math.round(trend.end));
  history.replaceState(null, "", address);
  showRange(trend);
}

function showRange(trend) {
  const [begin, end] = trend.range;
  document.getElementById("range").textContent = `${timeText(begin)} to ${trend.end === null ? "now" : timeText(end)}.`;
  document.getElementById("live").setAttribute("aria-pressed", trend.end === null);
  for (const button of buttons) button.setAttribute("aria-pressed", Number(button.dataset.span) === Math.round(trend.span));
  const csv = new URL("api/v1/history.csv", base);
  for (const row of rows()) csv.searchParams.append("tag", row.dataset.name);
  csv.searchParams.set("from", new Date(begin).toISOString());
  csv.searchParams.set("to", new Date(end).toISOString());
  const link = document.getElementById("csv");
  link.href = csv;
  link.hidden = !rows().length;
}

rows().forEach((row, index) => row.querySelector(".key").style.setProperty("background", colour(index)));

const to = Number(address.searchParams.get("to")) || null;
const trend = new Trend(document.getElementById("trend"), {
  legend: rows, span: Number(address.searchParams.get("span")) || 3600000, end: to, moved, height: Math.max(260, Math.min(460, innerHeight - 380)),
});
showRange(trend);
trend.load();

for (const button of buttons) button.addEventListener("click", () => trend.show(Number(button.dataset.span), trend.end));
const actions = { back: () => trend.pan(-0.5), on: () => trend.pan(0.5), out: () => trend.zoom(2), in: () => trend.zoom(0.5), live: () => trend.show(trend.span, null) };
for (const [id, act] of Object.entries(actions)) document.getElementById(id).addEventListener("click", act);

legend.addEventListener("click", ({ target }) => {
  if (!target.matches(".remove")) return;
  const removed = target.closest("tr").dataset.name;
  reloadWithTags(rows().map((row) => row.dataset.name).filter((name) => name !== removed));
});

// Adding a tag

const form = document.getElementById("add");
if (form) {
  const field = form.elements.find;
  const problem = document.getElementById("add-problem");
  const names = document.getElementById("names");
  let debounceTimer;

  const find = async () => (await api("GET", `tags?${new URLSearchParams({ find: field.value, limit: 20 })}`)).tags.map((tag) => tag.name);

  field.addEventListener("input", () => {
    clearTimeout(debounceTimer);
    debounceTimer = setTimeout(async () => {
      names.replaceChildren(...(await find()).map((name) => Object.assign(document.createElement("option"), { value: name })));
    }, 200);
  });
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const matches = await find();
    const name = matches.includes(field.value) ? field.value : matches.length === 1 ? matches[0] : undefined;
    if (name === undefined) problem.textContent = matches.length ? "Several tags match. Choose one from the list." : "No matching tags.";
    else {
      field.value = "";
      reloadWithTags([...rows().map((row) => row.dataset.name), name]);
    }
  });
}
