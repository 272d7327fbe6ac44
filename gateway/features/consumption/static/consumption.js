// The Consumption page. The console renders everything; this module keeps the selection in the URL.

import "./history-notice.js";

const NAMES_MAX = 50; // a longer selection is written as exclusions if that is shorter, to keep the URL short
const DAY_MS = 86_400_000;

const table = document.getElementById("meters");
const boxes = [...document.querySelectorAll("input[name=total]")];
const [all, decimal, problem] = ["all-meters", "decimal", "usage-problem"].map((id) => document.getElementById(id));
let requests = 0;

function selection() {
  const [chosen, others] = [true, false].map((state) => [...new Set(boxes.filter((box) => box.checked === state).map((box) => box.value))]);
  const isLong = chosen.length > NAMES_MAX && others.length < chosen.length;
  return isLong ? ["*/*", ...others.map((name) => `!${name}`)] : chosen;
}

function updateControls() {
  const count = boxes.filter((box) => box.checked).length;
  if (all) Object.assign(all, { checked: count > 0 && count === boxes.length, indeterminate: count > 0 && count < boxes.length });
  table?.classList.toggle("has-total", count > 0);
  for (const link of document.querySelectorAll("[data-csv]")) {
    const url = new URL(link.href);
    url.searchParams.set("decimal", decimal.value);
    link.href = url;
  }
}

async function showSelection() {
  const query = new URLSearchParams(table.dataset.query);
  for (const name of selection()) query.append("total", name);
  const number = ++requests;
  updateControls();
  document.body.classList.add("usage-loading"); // the old total must not look current
  try {
    const response = await fetch(`?${query}`);
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    if (number !== requests) return;
    if (response.redirected) return location.assign(`?${query}`); // to the login page
    if (!response.ok) throw new Error(page.querySelector(".refusal p")?.textContent ?? `status ${response.status}`);
    for (const part of document.querySelectorAll("[data-part]")) {
      part.replaceChildren(...page.querySelector(`[data-part="${part.dataset.part}"]`).childNodes);
    }
    history.replaceState(null, "", `?${query}`);
    document.body.classList.remove("usage-loading");
    problem.hidden = true;
    updateControls();
  } catch (error) {
    if (number === requests) Object.assign(problem, { hidden: false, textContent: `The total cannot be calculated: ${error.message}` });
  }
}

function describeBar({ target }) {
  const caption = document.querySelector(".usage-caption");
  if (caption) caption.textContent = target.closest?.(".usage-chart [aria-label]")?.getAttribute("aria-label") ?? "";
}

document.getElementById("print")?.addEventListener("click", () => print());

if (decimal) {
  decimal.value = localStorage.getItem("decimal") ?? ((1.5).toLocaleString().includes(",") ? "comma" : "point");
  updateControls();
  document.addEventListener("change", ({ target }) => {
    if (target === decimal) {
      localStorage.setItem("decimal", decimal.value);
      updateControls();
    } else if (target.id === "date") {
      // While a date is typed, each digit is a change.
      const go = () => target.value && target.reportValidity() && location.assign(`?${target.dataset.query}&date=${target.value}`);
      if (target.dataset.typed) target.onblur = go;
      else go();
    } else if (target === all || boxes.includes(target)) {
      for (const box of boxes) if (target === all || box.value === target.value) box.checked = target.checked; // a meter has a row for each tenant
      showSelection();
    }
  });
  document.addEventListener("keydown", ({ target, key }) => {
    if (target.id !== "date") return;
    target.dataset.typed = "true";
    if (key === "Enter") target.blur();
  });
  document.addEventListener("submit", (event) => {
    if (event.target.id !== "range") return;
    event.preventDefault();
    const { elements: { from, to }, dataset } = event.target;
    const days = (to.valueAsNumber - from.valueAsNumber) / DAY_MS + 1;
    const error = days < 1 ? "The last day is before the first day." : days > dataset.daysMax ? `A range can have at most ${dataset.daysMax} days.` : "";
    Object.assign(document.getElementById("range-problem"), { hidden: !error, textContent: error });
    if (error) to.focus();
    else location.assign(`?${dataset.query}&${new URLSearchParams(new FormData(event.target))}`);
  });
  for (const name of ["pointerover", "focusin"]) document.addEventListener(name, describeBar);
}
