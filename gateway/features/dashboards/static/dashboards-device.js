// The button on a device's page that creates its dashboard.

import { api, base } from "./console.js";
import { button, openDialog } from "./dialogs.js";
import { element } from "./elements.js";

document.addEventListener("click", async ({ target }) => {
  const device = target.dataset?.dashboardOf;
  if (!device) return;
  target.disabled = true;
  try {
    const { name } = await api("POST", `device-dashboards/${encodeURIComponent(device)}`);
    location.assign(new URL(`dashboards/${encodeURIComponent(name)}`, base));
  } catch (error) {
    const dialog = openDialog("dashboard-problem", "Cannot create the dashboard", element("p", {}, error.message),
      element("div", { className: "dialog-actions" }, button("Close", () => dialog.close())));
  }
  target.disabled = false;
});
