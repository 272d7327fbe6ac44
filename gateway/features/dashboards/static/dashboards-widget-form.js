// The fields that describe a widget: its tags, its kind, and the settings of that kind.

import { api } from "./console.js";
import { field, NAME_MAX, select } from "./dashboards-dialogs.js";
import { element } from "./elements.js";

const KINDS = { value: "Value", gauge: "Gauge", state: "State", setpoint: "Set-point", trend: "Trend", bars: "Bar chart", alarms: "Alarm list" };
const SPANS = [[900000, "15 minutes"], [3600000, "1 hour"], [28800000, "8 hours"], [86400000, "1 day"], [604800000, "1 week"], [2592000000, "30 days"]];
const PRIORITIES = [["", "all"], ["medium", "medium or higher"], ["high", "high or urgent"], ["urgent", "urgent"]];
const DECIMALS = [["", "automatic"], ...[0, 1, 2, 3, 4, 5, 6].map((count) => [count, String(count)])];
const TOTALS = { delta: "Increase of a counter", total: "Sum of a rate, as kW to kWh", hours: "Hours on", starts: "Number of starts" };
const PERIODS = [["1h", "hour"], ["6h", "shift of 6 hours"], ["8h", "shift of 8 hours"], ["12h", "shift of 12 hours"], ["day", "day"], ["week", "week"], ["month", "month"]];
const BARS_MAX = 62;
const TAGS_MAX = 8;
const RESULTS = 6;
const DEBOUNCE_MS = 200;
export const COLUMNS = 6;
export const ROWS_MAX = 4;

const counted = (count, noun) => Array.from({ length: count }, (_, index) => [index + 1, `${index + 1} ${noun}${index ? "s" : ""}`]);
const hidden = (nodes, isHidden) => nodes.forEach((node) => {
  node.hidden = isHidden;
  for (const control of node.querySelectorAll("input, select")) control.disabled = isHidden;
});

/** Returns the API's facts about some tags. A tag that no longer exists has none. */
async function describe(names) {
  if (!names.length) return [];
  const { tags } = await api("GET", `dashboard-tags?${new URLSearchParams(names.map((name) => ["tag", name]))}`);
  return names.map((name) => tags.find((tag) => tag.name === name) ?? { name, isMissing: true });
}

/** Returns the rows that a trend needs for its lanes: one for each unit, and half as much for each switch or enumeration. */
function trendRows(tags) {
  const numbers = tags.filter((tag) => !tag.kinds?.includes("state"));
  const lanes = new Set(numbers.map((tag) => tag.unit)).size + (tags.length - numbers.length) / 2;
  return Math.min(Math.max(2, Math.ceil(lanes + 0.5)), ROWS_MAX);
}

/** Returns a search field with its results. The server searches, so the number of tags does not matter. */
function tagSearch(choose) {
  const results = element("div", { className: "tag-results" });
  const status = element("p", { className: "help", role: "status" });
  let timer;
  let searching = Promise.resolve();
  const search = async () => {
    const find = input.value;
    try {
      const { tags, count } = await api("GET", `tags?${new URLSearchParams({ find, limit: RESULTS })}`);
      if (find !== input.value) return;
      results.replaceChildren(...tags.map((tag) => element("button", { type: "button", "data-name": tag.name, onclick: () => choose(tag.name) },
        element("bdi", {}, tag.name), element("bdi", { className: "soft" }, tag.description ?? ""), element("span", { className: "soft" }, tag.unit ?? ""))));
      status.textContent = count > tags.length ? `${tags.length} of ${count.toLocaleString("en")} tags. Type to narrow the list.` : count ? "" : find ? "No matching tags." : "This gateway has no tags yet.";
    } catch (error) {
      status.textContent = `Cannot search: ${error.message}`;
    }
  };
  const searchNow = () => {
    clearTimeout(timer);
    searching = searching.then(search); // one at a time: a search of a large site takes a while
    return searching;
  };
  const input = element("input", {
    type: "search", name: "find", autocomplete: "off", placeholder: "Search by device, name or description", maxLength: 200,
    oninput() {
      clearTimeout(timer);
      timer = setTimeout(searchNow, DEBOUNCE_MS);
    },
    async onkeydown(event) {
      if (event.key !== "Enter") return;
      event.preventDefault();
      await searchNow();
      const buttons = [...results.children];
      const match = buttons.length === 1 ? buttons[0] : buttons.find((button) => button.dataset.name === input.value.trim());
      if (match) match.click();
      else buttons[0]?.focus();
    },
  });
  const onkeydown = (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const stops = [input, ...results.children];
    stops[stops.indexOf(event.target) + step]?.focus();
  };
  searchNow();
  return element("div", { className: "field", onkeydown }, field("Tags", input, null), results, status);
}

/**
 * Builds the fields for `widget`, which may lack a kind. Resolves to `{ nodes, widgets() }`.
 * `widgets()` returns one widget for a trend or an alarm list, otherwise one for each tag; it throws if a tag is needed.
 * `searches` adds the tag search. `isExisting` adds the size, and allows several tags only for a trend.
 */
export async function widgetForm(widget, { searches = false, isExisting = false } = {}) {
  let tags = await describe(widget.tags ?? []);
  let chosenKind = widget.kind; // undefined: follow the best kind for the tags

  const radios = Object.keys(KINDS).map((kind) => element("input", { type: "radio", name: "kind", value: kind, onchange() { chosenKind = kind; update(); } }));
  const kinds = element("fieldset", { className: "kinds" }, element("legend", {}, "Show as"),
    radios.map((radio) => element("label", { "data-kind": radio.value }, radio, KINDS[radio.value])));
  const number = (name) => element("input", { type: "number", name, step: "any", required: true, value: String(widget[name] ?? "") });
  const [low, high] = ["low", "high"].map(number);
  const spans = SPANS.some(([ms]) => ms === (widget.span_ms ?? 3600000)) ? SPANS : [[widget.span_ms, "as it is now"], ...SPANS];
  const controls = {
    title: element("input", { name: "title", maxLength: NAME_MAX, autocomplete: "off", value: widget.title ?? "", placeholder: "automatic" }),
    decimals: select("decimals", DECIMALS, widget.decimals ?? ""),
    span: select("span", spans, widget.span_ms ?? 3600000),
    device: element("input", { name: "device", maxLength: 200, autocomplete: "off", value: widget.device ?? "", placeholder: "all devices" }),
    priority: select("priority", PRIORITIES, widget.priority ?? ""),
    total: select("function", Object.entries(TOTALS)),
    every: select("every", PERIODS, widget.every ?? "day"),
    dayStart: element("input", { type: "time", name: "day_start", required: true, value: widget.day_start ?? "00:00" }),
    count: element("input", { type: "number", name: "count", min: 2, max: BARS_MAX, value: String(widget.count ?? ""), placeholder: "automatic" }),
    width: select("width", counted(COLUMNS, "column"), widget.width),
    height: select("height", counted(ROWS_MAX, "row"), widget.height),
  };
  const titleField = field("Title", controls.title);
  const decimalsField = field("Decimals", controls.decimals);
  let chosenTotal = widget.function; // undefined: follow the best function for each tag
  controls.total.addEventListener("change", () => { chosenTotal = controls.total.value; });
  const totalOf = (tag) => (tag?.totals?.length && (isSeveral() || !tag.totals.includes(chosenTotal)) ? tag.totals[0] : chosenTotal ?? "delta");
  const periodFields = [field("One bar for each", controls.every, "field full"), field("Day or first shift starts at", controls.dayStart), field("Number of bars", controls.count)];
  const settings = {
    bars: [field("Total", controls.total, "field full")],
    gauge: [field("Scale from", low), field("Scale to", high)],
    trend: [field("Time range", controls.span, "field full")],
    alarms: [field("Device", controls.device), field("Priority", controls.priority)],
  };
  const chips = element("ul", { className: "chosen-tags", "aria-label": "Chosen tags" });
  const note = element("p", { className: "help", role: "status" });

  async function choose(name) {
    try {
      const [tag] = await describe([name]);
      const isReplaced = isExisting && kind() !== "trend";
      if (isReplaced) tags = [tag];
      else if (tags.some((other) => other.name === name)) tags = tags.filter((other) => other.name !== name);
      else if (tags.length < TAGS_MAX) tags = [...tags, tag];
      else throw new Error(`Choose at most ${TAGS_MAX} tags at a time.`);
      if (!isExisting) low.value = high.value = "";
      update();
    } catch (error) {
      note.textContent = error.message;
    }
  }
  const search = searches ? tagSearch(choose) : null;

  /** Returns the kinds that suit all chosen tags, the best first. */
  function suitableKinds() {
    const known = tags.filter((tag) => !tag.isMissing);
    const shared = [...(known[0]?.kinds ?? Object.keys(KINDS)), "value"].filter((name) => name === "value" || known.every((tag) => tag.kinds.includes(name)));
    const allowed = isExisting && tags.length > 1 ? ["trend"] : shared;
    return [...allowed, widget.kind, searches ? "alarms" : undefined];
  }
  const kind = () => (suitableKinds().includes(chosenKind) && chosenKind) || suitableKinds()[0];
  const isSeveral = () => tags.length > 1 && !["trend", "alarms"].includes(kind());

  function update() {
    const suitable = suitableKinds();
    for (const radio of radios) {
      radio.checked = radio.value === kind();
      radio.disabled = !suitable.includes(radio.value);
      radio.parentElement.hidden = radio.disabled && !searches;
    }
    for (const [name, nodes] of Object.entries(settings)) hidden(nodes, name !== kind() || isSeveral());
    hidden(periodFields, kind() !== "bars");
    for (const option of controls.total.options) option.hidden = option.disabled = tags[0]?.totals?.includes(option.value) === false;
    controls.total.value = totalOf(tags[0]);
    hidden([titleField], isSeveral());
    hidden([decimalsField], kind() !== "bars" && (!["value", "gauge", "trend"].includes(kind()) || !tags.some((tag) => tag.is_float)));
    titleField.classList.toggle("full", decimalsField.hidden);
    if (search) hidden([search], kind() === "alarms");
    chips.hidden = kind() === "alarms" || !tags.length;
    chips.replaceChildren(...tags.map((tag) => element("li", { className: tag.isMissing ? "badge bad" : "badge" }, element("bdi", {}, tag.name), tag.isMissing ? " (not found)" : "",
      searches ? element("button", { type: "button", "aria-label": `Remove ${tag.name}`, onclick() { tags = tags.filter((other) => other !== tag); update(); search.querySelector("input").focus(); } }, "×") : null)));
    note.textContent = isSeveral() ? `Adds ${tags.length} widgets, one for each tag.` : "";
    if (low.value === "" && high.value === "" && tags[0]?.kinds) [low.value, high.value] = [tags[0].low, tags[0].high];
  }

  function widgets() {
    const size = isExisting ? { width: Number(controls.width.value), height: Number(controls.height.value) } : {};
    const decimals = decimalsField.hidden || controls.decimals.value === "" ? null : Number(controls.decimals.value);
    const common = { kind: kind(), title: isSeveral() ? "" : controls.title.value.trim(), decimals, ...size };
    if (kind() === "alarms") return [{ ...common, device: controls.device.value.trim(), priority: controls.priority.value }];
    if (!tags.length) throw new Error("Choose a tag from the list.");
    if (kind() === "trend") return [{ height: trendRows(tags), ...common, tags: tags.map((tag) => tag.name), span_ms: Number(controls.span.value) }];
    return tags.map((tag) => {
      if (kind() === "bars") {
        const period = { every: controls.every.value, day_start: controls.dayStart.value, count: controls.count.valueAsNumber || null };
        return { ...common, tags: [tag.name], function: totalOf(tag), ...period };
      }
      if (kind() !== "gauge") return { ...common, tags: [tag.name] };
      const scale = isSeveral() ? { low: tag.low, high: tag.high } : { low: low.valueAsNumber, high: high.valueAsNumber };
      if (!(scale.low < scale.high)) throw new Error("The scale must end above its start.");
      return { ...common, tags: [tag.name], ...scale };
    });
  }

  update();
  const size = isExisting ? [field("Width", controls.width), field("Height", controls.height)] : [];
  const fields = element("div", { className: "widget-settings" }, titleField, decimalsField, Object.values(settings), periodFields, size);
  return { nodes: [search, chips, kinds, note, fields], widgets };
}
