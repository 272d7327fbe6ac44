// Postpones the refresh of page sections while a control is pressed: a control that is replaced or moved gets no click.

import htmx from "./vendor/htmx.js";

const HOLD_MS = 2000; // a stuck button must not freeze the page
const postponed = new Set();
let timer = 0;

function press({ target }) {
  if (!timer && target.closest("a, button, label, summary, [type=checkbox]")) timer = setTimeout(release, HOLD_MS);
}

function release() {
  clearTimeout(timer);
  timer = 0;
  for (const source of postponed) {
    // htmx logs a request that fails, and rejects one that the click's navigation aborts.
    if (source.isConnected) htmx.ajax("GET", source.getAttribute("hx-get"), { source }).catch(() => {});
  }
  postponed.clear();
}

addEventListener("pointerdown", press, true);
addEventListener("keydown", (event) => event.key === " " && !event.repeat && press(event), true);
for (const type of ["pointerup", "pointercancel", "keyup"]) addEventListener(type, release, true);

addEventListener("htmx:beforeSwap", ({ detail }) => {
  if (!timer || detail.requestConfig.verb !== "get") return;
  detail.shouldSwap = false;
  postponed.add(detail.requestConfig.elt);
});
