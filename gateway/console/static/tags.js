// Sparklines in the tag list: the last few minutes from the console's buffer, extended with live values.

import { onLive, valueAt } from "./console.js";

const EVERY_MS = 6000; // must match gateway/console/recent_values.py
const SAMPLES = 40;
const WIDTH = 96;
const HEIGHT = 20;
const SVG = "http://www.w3.org/2000/svg";

const lines = new WeakMap(); // cell → samples, with null for a missing one
let last = 0;

function numbersOf(cell) {
  if (!lines.has(cell)) {
    lines.set(cell, cell.dataset.past.split(",").map((text) => (text === "" ? null : Number(text))));
  }
  return lines.get(cell);
}

function draw(cell) {
  const numbers = numbersOf(cell);
  const present = numbers.filter((number) => number !== null);
  if (present.length < 2) return;
  const low = Math.min(...present);
  const span = Math.max(...present) - low;
  const first = SAMPLES - numbers.length;
  let path = "";
  let isDrawing = false;
  numbers.forEach((number, index) => {
    if (number === null) {
      isDrawing = false;
      return;
    }
    const x = ((first + index) * WIDTH) / (SAMPLES - 1);
    const y = span ? HEIGHT - 2 - ((number - low) / span) * (HEIGHT - 4) : HEIGHT / 2;
    path += `${isDrawing ? "L" : "M"}${x.toFixed(1)} ${y.toFixed(1)}`;
    isDrawing = true;
  });
  let line = cell.firstElementChild;
  if (!line) {
    line = document.createElementNS(SVG, "svg");
    line.setAttribute("viewBox", `0 0 ${WIDTH} ${HEIGHT}`);
    line.setAttribute("aria-hidden", "true");
    line.append(document.createElementNS(SVG, "path"));
    cell.append(line);
  }
  line.firstElementChild.setAttribute("d", path);
}

const cells = () => document.querySelectorAll("td[data-past]");

function drawAll() {
  for (const cell of cells()) if (!cell.firstElementChild) draw(cell);
}

onLive((_message, now) => {
  if (now - last < EVERY_MS) return;
  const isFirst = !last;
  last = now;
  if (isFirst) return;
  for (const cell of cells()) {
    const { value } = valueAt(cell.parentElement) || {};
    const numbers = numbersOf(cell);
    numbers.push(["boolean", "bigint"].includes(typeof value) ? Number(value) : value ?? null);
    if (numbers.length > SAMPLES) numbers.shift();
    draw(cell);
  }
});

requestAnimationFrame(drawAll);
document.body.addEventListener("htmx:afterSettle", drawAll);
