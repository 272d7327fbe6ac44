// The edit mode of a dashboard. Each change is saved at once, with the version that the page shows.

import { api, base } from "./console.js";
import { board, grid, inTurn, pathOf, refresh, updateTiles } from "./dashboards-board.js";
import { field, nameInput, openFormDialog } from "./dashboards-dialogs.js";
import { widgetOf } from "./dashboards-tiles.js";
import { COLUMNS, ROWS_MAX, widgetForm } from "./dashboards-widget-form.js";
import { ask, button } from "./dialogs.js";
import { element } from "./elements.js";

const EDGE_PX = 40; // a drag this close to the top or bottom of the window scrolls the page
const SCROLL_PX = 16; // per frame

const status = document.getElementById("edit-status");
const tiles = () => [...grid.children];
const titleOf = (tile) => tile.querySelector("h2").textContent;
const clamp = (number, low, high) => Math.min(Math.max(number, low), high);

function report(text, { isError = false, undo } = {}) {
  status.className = `notice ${isError ? "bad" : "accent"}`;
  status.replaceChildren(text, undo ? button("Undo", undo, "small") : "");
}

/** Saves the fields that `change()` returns, and shows the saved dashboard. After an error it shows the current one. */
function save(change) {
  return inTurn(async () => {
    try {
      const saved = await api("PATCH", pathOf(), { version: board.dataset.version, ...change() });
      board.dataset.dashboard = saved.name;
    } catch (error) {
      if (error.problem?.field === "version") error.message += ". Your change was not saved. The page now shows the current version.";
      throw error;
    } finally {
      await refresh({ isForced: true });
    }
  });
}

/** Saves the widgets after `edit(widgets, index)` has changed the list. `index` is the position of `tile`. */
function saveTile(tile, edit) {
  return save(() => {
    const index = tiles().indexOf(tile);
    if (index < 0) throw new Error("Another user has changed or removed this widget. Your change was not saved.");
    const widgets = tiles().map(widgetOf);
    edit(widgets, index);
    return { widgets };
  });
}

/** Reports the outcome of a change that was made outside a dialog. */
const reported = (saving, describe, options) => saving.then(() => report(describe(), options), (error) => report(error.message, { isError: true }));

/** Moves a tile to the position that `target(index)` returns. */
function move(tile, target) {
  let position;
  const saving = saveTile(tile, (widgets, index) => {
    position = clamp(target(index), 0, widgets.length - 1);
    widgets.splice(position, 0, ...widgets.splice(index, 1));
  });
  const showHandle = () => tile.querySelector(".handle").scrollIntoView({ block: "nearest" });
  reported(saving.then(showHandle), () => `Moved ${titleOf(tile)} to position ${position + 1} of ${tiles().length}.`);
}

/** Resizes a tile to the [width, height] that `size(widget)` returns. */
function resize(tile, size) {
  const saving = saveTile(tile, (widgets, index) => {
    const [width, height] = size(widgets[index]);
    Object.assign(widgets[index], { width: clamp(width, 1, COLUMNS), height: clamp(height, 1, ROWS_MAX) });
  });
  reported(saving, () => `Resized ${titleOf(tile)} to ${tile.dataset.width} × ${tile.dataset.height}.`);
}

async function remove(tile) {
  let removed;
  let position;
  const restore = () => save(() => {
    const widgets = tiles().map(widgetOf);
    widgets.splice(position, 0, removed);
    return { widgets };
  });
  const undo = () => {
    status.replaceChildren(); // prevents a second click
    reported(restore(), () => `Restored ${titleOf(tile)}.`);
  };
  const saving = saveTile(tile, (widgets, index) => { [position, [removed]] = [index, widgets.splice(index, 1)]; });
  await reported(saving, () => `Removed ${titleOf(tile)}. `, { undo });
  status.querySelector("button")?.focus();
}

/** Opens the dialog for a new widget, or for the settings of `tile`. */
async function openWidgetDialog(tile) {
  let form;
  try {
    form = await widgetForm(tile ? widgetOf(tile) : {}, { searches: true, isExisting: Boolean(tile) });
  } catch (error) {
    report(error.message, { isError: true });
    return;
  }
  const position = tile ? tiles().indexOf(tile) : -1;
  const submit = async () => {
    const widgets = form.widgets();
    if (tile) await saveTile(tile, (all, index) => all.splice(index, 1, ...widgets));
    else await inTurn(() => api("POST", `${pathOf()}/widgets`, { widgets }).then(() => refresh({ isForced: true })));
    report(tile ? "Saved." : "Added.");
  };
  const dialog = openFormDialog({ id: "widget-dialog", title: tile ? "Widget settings" : "Add widget", label: tile ? "Save" : "Add", content: form.nodes, submit });
  dialog.addEventListener("close", () => {
    if (dialog.returnValue === "done") tiles().at(position)?.querySelector(".handle").focus();
  });
}

// Dragging. The page previews the result, which is saved when the pointer is released. Escape cancels.

function onDrag(handle, tile, { start, during, finish }) {
  handle.addEventListener("pointerdown", (down) => {
    if (down.button !== 0) return;
    down.preventDefault();
    handle.focus({ preventScroll: true });
    const state = start();
    const listening = new AbortController();
    const end = ({ type }) => {
      listening.abort();
      tile.classList.remove("dragged");
      finish(state, type === "pointerup");
    };
    tile.classList.add("dragged");
    let pointer;
    const scrollAtEdge = () => {
      if (listening.signal.aborted) return;
      const direction = pointer ? (pointer.clientY > innerHeight - EDGE_PX) - (pointer.clientY < EDGE_PX) : 0;
      if (direction && direction * (pointer.clientY - down.clientY) > SCROLL_PX) { // not for a drag along the edge
        scrollBy(0, direction * SCROLL_PX);
        during(pointer, state);
      }
      requestAnimationFrame(scrollAtEdge);
    };
    scrollAtEdge();
    addEventListener("pointermove", (event) => {
      pointer = event;
      during(event, state);
    }, { signal: listening.signal });
    addEventListener("keydown", (event) => { if (event.key === "Escape") end(event); }, { signal: listening.signal });
    for (const type of ["pointerup", "pointercancel"]) addEventListener(type, end, { signal: listening.signal });
  });
}

function dragToMove(handle, tile) {
  onDrag(handle, tile, {
    start: () => ({ target: undefined }),
    during({ clientX, clientY }, state) {
      const target = document.elementFromPoint(clientX, clientY)?.closest(".widget");
      state.target?.classList.remove("target");
      state.target = target === tile ? undefined : target;
      state.target?.classList.add("target");
    },
    finish({ target }, isDropped) {
      target?.classList.remove("target");
      if (target && isDropped) move(tile, (index) => (target.isConnected ? tiles().indexOf(target) : index));
    },
  });
}

function dragToResize(corner, tile) {
  const size = () => [tile.dataset.width, tile.dataset.height].map(Number);
  onDrag(corner, tile, {
    start() {
      const { left, top, height } = tile.getBoundingClientRect();
      return { left, top: top + scrollY, before: size(), column: grid.clientWidth / COLUMNS, row: height / size()[1] };
    },
    during({ clientX, clientY }, { left, top, column, row }) {
      tile.dataset.width = clamp(Math.round((clientX - left) / column), 1, COLUMNS);
      tile.dataset.height = clamp(Math.round((clientY + scrollY - top) / row), 1, ROWS_MAX);
      updateTiles();
    },
    finish({ before }, isDropped) {
      const after = size();
      if (!isDropped) [tile.dataset.width, tile.dataset.height] = before;
      else if (String(after) !== String(before)) resize(tile, () => after);
    },
  });
}

/** Returns the nearest tile below (1) or above (-1) a tile, or the tile itself if there is none. */
function neighbour(tile, direction) {
  const from = tile.getBoundingClientRect();
  const candidates = tiles().map((other) => {
    const { top, bottom, left, right } = other.getBoundingClientRect();
    return { other, gap: Math.round(direction > 0 ? top - from.bottom : from.top - bottom), offset: Math.max(left - from.left, from.left - right, 0) };
  });
  return candidates.filter(({ gap }) => gap >= 0).sort((a, b) => a.offset - b.offset || a.gap - b.gap)[0]?.other ?? tile;
}

function onHandleKey(event, tile) {
  const [across, down] = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[event.key] ?? [];
  if (across === undefined || event.altKey || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  if (event.shiftKey) resize(tile, ({ width, height }) => [width + across, height + down]);
  else move(tile, (index) => (down ? tiles().indexOf(neighbour(tile, down)) : index + across));
}

function addTools(tile) {
  const tool = (className, label, properties) => element("button", { type: "button", className, title: label, "aria-label": `${label}: ${titleOf(tile)}`, ...properties });
  const handle = tool("handle", "Move", { "aria-describedby": "editing-help", onkeydown: (event) => onHandleKey(event, tile) });
  const corner = element("span", { className: "corner if-editing", title: "Resize" });
  dragToMove(handle, tile);
  dragToResize(corner, tile);
  tile.append(corner, element("div", { className: "tools if-editing" }, handle,
    tool("earlier", "Move earlier", { tabIndex: -1, onclick: () => move(tile, (index) => index - 1) }),
    tool("later", "Move later", { tabIndex: -1, onclick: () => move(tile, (index) => index + 1) }),
    tool("settings", "Settings", { onclick: () => openWidgetDialog(tile) }),
    tool("remove", "Remove", { onclick: () => remove(tile) })));
}

function setEditing(isEditing) {
  board.classList.toggle("editing", isEditing);
  status.replaceChildren();
  document.getElementById(isEditing ? "finish-editing" : "edit-dashboard").focus();
  updateTiles();
}

const actions = {
  "#edit-dashboard": () => setEditing(true),
  "#finish-editing": () => setEditing(false),
  "[data-adds]"() {
    setEditing(true);
    openWidgetDialog();
  },
  "#rename-dashboard": () => openFormDialog({
    id: "name-dialog", title: "Rename dashboard", label: "Rename",
    content: [field("Name", nameInput(board.dataset.dashboard)), element("p", { className: "hint" }, "Existing links and wall displays keep working.")],
    submit: (form) => save(() => ({ name: form.elements.name.value })),
  }),
  async "#delete-dashboard"() {
    const text = "Wall displays that show it will report that it is gone. To keep a copy, export it first.";
    const act = () => api("DELETE", `${pathOf()}?version=${board.dataset.version}`);
    if (await ask({ title: `Delete ${board.dataset.dashboard}?`, text, label: "Delete", act })) location.assign(new URL("dashboards", base));
  },
};

/** Adds the tools to the tiles and connects the buttons. A URL that ends in #add opens the dialog for a new widget. */
export function startEditor() {
  board.addEventListener("click", ({ target }) => Object.entries(actions).find(([selector]) => target.matches(selector))?.[1]());
  tiles().forEach(addTools);
  grid.addEventListener("tiles-added", ({ detail }) => detail.forEach(addTools));
  if (location.hash !== "#add") return;
  history.replaceState(null, "", location.pathname);
  actions["[data-adds]"]();
}
