// The list of dashboards: creating and importing one, and discarding a damaged file.

import { api, base } from "./console.js";
import { field, nameInput, openFormDialog } from "./dashboards-dialogs.js";
import { fillGrid } from "./dashboards-layout.js";
import { ask } from "./dialogs.js";
import { element } from "./elements.js";

const FILE_BYTES_MAX = 1 << 20;

async function create(dashboard, fragment = "") {
  const { name } = await api("POST", "dashboards", dashboard);
  location.assign(new URL(`dashboards/${encodeURIComponent(name)}${fragment}`, base));
}

/** Returns the content of an exported file. The gateway validates its widgets. */
async function readDashboard(file) {
  if (file.size > FILE_BYTES_MAX) throw new Error(`${file.name} is larger than 1 MiB, so it is not a dashboard.`);
  let content;
  try {
    content = JSON.parse(await file.text());
  } catch (error) {
    throw new Error(`${file.name} is not valid JSON: ${error.message}`);
  }
  if (!Array.isArray(content?.widgets)) throw new Error(`${file.name} is not a dashboard: it has no list of widgets.`);
  return content;
}

document.getElementById("new-dashboard")?.addEventListener("click", () => openFormDialog({
  id: "name-dialog", title: "New dashboard", label: "Create", content: field("Name", nameInput()),
  submit: (form) => create({ name: form.elements.name.value, widgets: [] }, "#add"),
}));

document.getElementById("import-dashboard")?.addEventListener("click", () => {
  const name = nameInput();
  const file = element("input", { type: "file", name: "file", accept: ".json,application/json", required: true });
  file.addEventListener("change", async () => {
    if (!file.files.length) return;
    const content = await readDashboard(file.files[0]).catch(() => ({})); // submitting reports the error
    name.value = typeof content.name === "string" ? content.name : file.files[0].name.replace(/\.json$/, "");
  });
  openFormDialog({
    id: "import-dialog", title: "Import a dashboard", label: "Import", content: [field("Exported file", file), field("Name", name)],
    submit: async () => create({ ...await readDashboard(file.files[0]), name: name.value }),
  });
});

for (const button of document.querySelectorAll("[data-discards]")) {
  const { discards, file } = button.dataset;
  button.addEventListener("click", async () => {
    const text = `It is renamed to ${file}.damaged, and no longer reported.`;
    const act = () => api("DELETE", `${discards}?${new URLSearchParams({ damaged: file })}`);
    if (await ask({ title: `Discard ${file}?`, text, label: "Discard", act })) location.reload();
  });
}

document.querySelectorAll(".miniature").forEach(fillGrid);
