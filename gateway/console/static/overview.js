// The Overview page: an operator can acknowledge data losses, and an engineer can hide the first steps in this browser.

import { base } from "./console.js";
import "./forms.js";

document.addEventListener("click", ({ target }) => {
  if (target.id !== "hide-first-steps") return;
  document.cookie = `first-steps=hidden; path=${base.pathname}; max-age=31536000; samesite=strict`;
  document.getElementById("first-steps").remove();
});
