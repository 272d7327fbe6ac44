// The button that uploads a file for a field that names one.

import { api } from "./console.js";
import { button } from "./dialogs.js";
import { element } from "./elements.js";
import { sentence } from "./entry-faults.js";

const withoutDigest = (path) => path.replace(/-[\da-f]{12}(?=\.\w+$)/, "");

/** Returns the controls that upload a file and enter its path in `input`. In a list, it replaces an earlier upload of the same name. */
export function uploadTools(input, { label, isList, context }) {
  const state = element("span", { role: "status" });
  const file = element("input", { type: "file", name: `${input.name}.file`, hidden: true });
  const choose = Object.assign(button("Upload a file …", () => file.click(), "small"), { ariaLabel: `Upload a file for ${label}` });
  const show = (text, className = "") => Object.assign(state, { textContent: text, className });
  file.addEventListener("change", async () => {
    const [chosen] = file.files;
    if (!chosen) return;
    show(`Uploading ${chosen.name} …`);
    input.setAttribute("aria-busy", "true");
    try {
      const { reference } = await api("POST", `config/uploads?${new URLSearchParams({ file: chosen.name, path: JSON.stringify(context.path()) })}`, chosen);
      const others = isList ? input.value.split(",").map((path) => path.trim()).filter((path) => path && withoutDigest(path) !== withoutDigest(reference)) : [];
      input.value = [...others, reference].join(", ");
      input.dispatchEvent(new Event("input", { bubbles: true }));
      show(`${chosen.name} is uploaded.`);
    } catch (error) {
      show(sentence(`${chosen.name} was not uploaded: ${error.message}`), "bad");
    }
    input.removeAttribute("aria-busy");
    file.value = ""; // so that the same file can be chosen again
  });
  return element("p", { className: "help upload" }, choose, " ", state, file);
}
