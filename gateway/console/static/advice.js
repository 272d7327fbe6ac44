// Words a message of the gateway for the console: a command becomes a link to its page, and a key the label of its field.
// Templates apply this with the filter `advice`.

import { LABELS, PAGES } from "./advice-words.js";
import { element } from "./elements.js";

const PARTS = new RegExp([
  /(?<![\w`])(?:'[^'`]*'|"[^"`]*")(?!\w)/, // quoted text is the user's or a peer's
  /(?<verb>\brun |in the console or )?`gateway (?<command>[^`]+)`/,
  /`(?!uid\b)(?<marked>[a-z][a-z\d_]*)(?:: (?<markedValue>[^`]+))?`/, // no form offers `uid`
  /`(?<code>[^`]+)`/,
  /(?<![\w/.=-])(?:write\.)?(?<bare>[a-z][a-z\d]*(?:_[a-z\d]+)+|username|cert|(?<=\bset )[a-z]+(?=: ))(?![\w/=-]|\.\w)(?:: (?<bareValue>true|false)\b)?/,
].map(({ source }) => source).join("|"), "g");
const NEEDS_ROLE = ["configuration", "users"];
const VALUES = { true: "yes", false: "no" };

const wordsOf = (key) => key[0].toUpperCase() + key.slice(1).replaceAll("_", " ");
const setting = (label, value) => `“${label}${value ? `: ${VALUES[value] ?? value}` : ""}”`;

function commandNodes({ verb = "", command }, { uplink, hasLinks }) {
  const [, text, page] = PAGES.find(([pattern]) => pattern.test(command)) ?? [];
  if (!text) return [verb, element("code", {}, `gateway ${command}`)]; // it needs a terminal
  const address = !page.includes("UPLINK") ? page : uplink ? page.replace("UPLINK", encodeURIComponent(uplink)) : "traffic?kind=uplink";
  const isLink = hasLinks && (!NEEDS_ROLE.includes(page) || document.querySelector(`.menu [data-page="/${page}"]`));
  return [verb === "run " ? "use " : "", isLink ? element("a", { href: document.body.dataset.base + address }, text) : text];
}

/** Returns the nodes of a message. `labels` has those of an open form, by key. `uplink` is the one that it is about, unless it says so. */
export function adviceNodes(text, { labels = {}, uplink = /\buplink ([^\s:]+)/.exec(text)?.[1], hasLinks = true } = {}) {
  const known = new Map(Object.entries({ ...LABELS, ...labels }));
  const nodes = [];
  let end = 0;
  for (const { 0: whole, index, groups } of text.matchAll(PARTS)) {
    const { command, marked, markedValue, code, bare, bareValue } = groups;
    nodes.push(text.slice(end, index));
    end = index + whole.length;
    if (command) nodes.push(...commandNodes(groups, { uplink, hasLinks }));
    else if (marked) nodes.push(setting(known.get(marked) ?? wordsOf(marked), markedValue));
    else if (code) nodes.push(element("code", {}, code));
    else nodes.push(known.has(bare) ? setting(known.get(bare), bareValue) : whole);
  }
  return [...nodes, text.slice(end)];
}

customElements.define("gateway-advice", class extends HTMLElement {
  #isWorded = false;

  connectedCallback() {
    if (this.#isWorded) return;
    this.#isWorded = true;
    this.replaceChildren(...adviceNodes(this.textContent, { uplink: this.closest("[data-uplink]")?.dataset.uplink, hasLinks: !this.closest("a") }));
  }
});
