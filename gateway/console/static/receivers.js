// The pages of uplinks and servers: the dialogs for rejected messages, and the entry's form for engineers.

import "./forms.js";

if (document.querySelector("[data-form]")) import("./entry-form.js");
