// Helpers that build DOM elements. User input is always inserted as text, never as HTML.

/** Creates an element: `element("a", { href: "…", onclick }, "text", child)`. Null children are skipped. */
export function element(name, properties = {}, ...children) {
  const node = document.createElement(name);
  for (const [key, value] of Object.entries(properties)) {
    if (key in node && typeof value !== "string") node[key] = value;
    else if (value !== null) node.setAttribute(key === "className" ? "class" : key, value);
  }
  node.append(...children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== ""));
  return node;
}

/** Returns the nodes of a message or help text, in which pairs of backticks mark code. */
export const richText = (text) => text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? element("code", {}, part) : part));

/** Returns a link to a topic of the manual. It opens a new tab, so that a form keeps its values. */
export function helpLink(topic, text, properties = {}) {
  return element("a", { href: `${document.body.dataset.base ?? ""}help?${new URLSearchParams({ topic })}`, target: "_blank", ...properties }, text);
}

/** Renders a diff from the API, with one figure per file. */
export function differences(files) {
  const stateLabels = { new: "new", gone: "deleted", changed: "" };
  return files.map((file) => element("figure", { className: "diff" },
    element("figcaption", {}, element("b", {}, file.name), ` ${stateLabels[file.state]} `,
      element("span", { className: "hint" }, `lines: ${file.added} added, ${file.removed} removed`)),
    element("pre", { tabIndex: 0 }, file.lines.map(([kind, number, text], index) => {
      if (kind === "@") return index ? element("span", { className: "gap" }, "⋯\n") : null;
      const tag = kind === "+" ? "ins" : kind === "-" ? "del" : "span";
      return element(tag, {}, element("i", {}, String(number).padStart(5), " "), `${kind} ${text}\n`);
    })),
    file.is_cut ? element("p", { className: "hint" }, "More lines changed than are shown here.") : null));
}
