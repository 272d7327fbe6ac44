// The Users page: the tokens that a new role revokes, and the role of a display's token.

import { shownIn } from "./forms.js";

const roleForm = document.querySelector("#change-role form");

function showRevoked() {
  const roles = [...roleForm.elements.role.options].map((option) => option.value);
  const chosen = roles.indexOf(roleForm.elements.role.value);
  const { tokens } = shownIn(roleForm);
  const names = tokens.filter(([, role]) => roles.indexOf(role) > chosen).map(([name]) => name);
  const warning = document.getElementById("revoked-tokens");
  warning.textContent = `These tokens of the user have a higher role, and are revoked: ${names.join(", ")}.`;
  warning.hidden = !names.length;
}

for (const type of ["filled", "input"]) roleForm.addEventListener(type, showRevoked);

// A display is read-only, so its role is fixed.
const display = document.querySelector("[name=opens_pages]");
display.addEventListener("change", () => {
  const { role } = display.form.elements;
  role.value = "viewer";
  role.disabled = display.checked;
});
display.form.addEventListener("reset", () => { display.form.elements.role.disabled = false; });
