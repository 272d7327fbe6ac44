// One entry of the configuration within a form: its name, the choice of its kind, and its fields.

import { element } from "./elements.js";
import { fieldFor, framed } from "./entry-fields.js";
import { groupControl } from "./entry-group.js";
import { newId } from "./entry-inputs.js";
import { hasKey, namesOf } from "./entry-schema.js";

const NAME = { label: "Name", is_required: true, shape: { types: ["string"] } };

/** Returns a field with a menu of choices, each as [value, text]. */
export function menuField(name, label, choices, help = "") {
  const id = newId();
  const select = element("select", { id, name });
  const fill = (pairs) => select.replaceChildren(...pairs.map(([value, text]) => element("option", { value }, text)));
  fill(choices);
  return Object.assign(framed({ node: select, read: () => select.value }, { id, label, help }), { select, fill });
}

export class Part {
  /**
   * `entry` is the existing value from `readEntry`. A new one has `parent`, the path of its collection, and `layout`.
   * `choices` are variants, with `id`, `title` and maybe `allowedKeys` and `initial`; `chooser` is { key, label } if the user selects one.
   * `fixed()` returns keys that other parts supply, and `name()` the name if this part has no field for it.
   * `tag` has the facts of the tag to which the entry belongs. The element `folds` receives the folded groups.
   */
  constructor(form, { entry = null, parent, layout, shape = null, choices = [], chooser = null, prefix = "", preset = {}, hasName = false, name, fixed = () => ({}), inherited, override = false, tag = null, folds = null }) {
    Object.assign(this, { form, entry, parent, layout, shape, choices, chooser, prefix, fixed, inherited, override, folds });
    form.names ??= {};
    this.context = { tag, isBulk: choices[0]?.group === "bulk", groups: form.forms.groups, secrets: form.secrets, namesOf: (kinds) => (form.names[[kinds, this.choice?.driver]] ??= namesOf(form.forms, kinds, this.choice?.driver)), path: () => this.path(), owner: () => this.path().filter((part) => part !== "").join("-") };
    const { name: presetName, ...values } = preset;
    this.nameField = hasName ? fieldFor(NAME, entry ? String(entry.path.at(-1)) : presetName, { name: `${prefix}name`, context: this.context }) : null;
    this.name = name ?? (() => this.nameField?.read() ?? "");
    this.menu = chooser && menuField(prefix + chooser.key, chooser.label, choices.map(({ id, title }) => [id, title]));
    const selected = (entry?.value ?? values)[chooser?.key];
    if (chooser && choices.some(({ id }) => id === selected)) this.menu.select.value = selected;
    this.menu?.select.addEventListener("change", () => this.rebuild());
    this.error = element("p", { className: "notice bad", hidden: true });
    this.head = element("div", { className: "fields" }, this.nameField?.node, this.menu?.node);
    this.body = element("div");
    if (this.menu) this.body.addEventListener("input", ({ target }) => target.name === `${prefix}url` && this.selectByUrl(target));
    this.node = element("div", {}, this.head, this.error, this.body);
    this.build(entry?.exists ? entry.value : hasName ? values : preset);
  }

  get choice() {
    return this.choices[this.menu?.select.selectedIndex ?? 0];
  }

  get labels() {
    return this.control.labels;
  }

  build(value) {
    const { choice, context, prefix, inherited } = this;
    if (this.shape) { // a value that need not be a mapping
      this.control = fieldFor({ label: "Value", shape: this.shape, is_required: true }, this.entry?.value, { name: `${prefix}value`, context });
    } else {
      const supplied = { ...choice.fixed, ...this.fixed() };
      const isOffered = ({ key, is_override: isOverride }) => !(key in supplied) && (this.entry || !isOverride) && (!choice.allowedKeys || choice.allowedKeys.includes(key) || Object.hasOwn(this.entry?.value ?? {}, key));
      this.fields = context.groups[choice.group].fields.filter(isOffered);
      const initial = this.entry?.exists ? [] : this.fields.filter((field) => field.initial !== undefined).map((field) => [field.key, choice.initial?.[field.key] ?? field.initial]);
      this.initial = Object.fromEntries(initial);
      this.control = groupControl(this.fields, { ...this.initial, ...value }, { prefix, context, inherited: inherited ?? {} });
    }
    this.body.replaceChildren(this.control.node);
    this.folds?.replaceChildren(this.control.folds);
  }

  /** Shows the fields of the current choice. Typed values are kept where the new choice has the same field. */
  rebuild() {
    const { choice, fields, form: { forms } } = this;
    const shapeOf = (list, key) => {
      const field = list.find((candidate) => candidate.key === key);
      return JSON.stringify(field?.is_lifted ? field.shape : field?.shape.choices);
    };
    const isKept = ([key]) => (this.entry?.exists || (hasKey(forms, choice, key) && shapeOf(fields, key) === shapeOf(forms.groups[choice.group].fields, key)
      && (!choice.allowedKeys || choice.allowedKeys.includes(key))));
    const isTyped = ([key, value]) => value !== this.initial?.[key];
    this.build(Object.fromEntries(Object.entries(this.control.read() ?? {}).filter(isKept).filter(isTyped)));
  }

  /** Selects the first kind that accepts the scheme of the URL being typed, if the current kind is known to reject it. */
  selectByUrl({ name, value, selectionStart, selectionEnd }) {
    const scheme = /^\s*([a-z][a-z\d+.-]*):\/\//i.exec(value)?.[1].toLowerCase();
    const accepts = (choice) => choice.url_schemes?.includes(scheme);
    const match = this.choices.find(accepts);
    if (!match || !this.choice.url_schemes || accepts(this.choice)) return;
    this.menu.select.value = match.id;
    this.menu.select.dispatchEvent(new Event("change"));
    const input = this.body.querySelector(`[name="${name}"]`); // the fields were replaced
    input.focus();
    input.setSelectionRange(selectionStart, selectionEnd);
  }

  /** Replaces the choices of a part without a menu. */
  use(choice) {
    this.choices = [choice];
    this.rebuild();
  }

  value() {
    if (this.shape) return this.control.read() ?? null;
    const supplied = { ...this.choice.fixed, ...this.fixed() };
    return { ...(this.entry?.exists ? {} : supplied), ...this.control.read(), ...supplied };
  }

  /** Returns the path after saving. For a new item of a list, it is that of the list. */
  path() {
    if (this.entry) return this.nameField ? [...this.entry.path.slice(0, -1), this.name()] : this.entry.path;
    return this.layout === "named" ? [...this.parent, this.name()] : this.parent;
  }

  /** Returns the operations that save the entry. Throws an Error with `field` if they cannot be built. */
  operations() {
    if (this.nameField && !this.name()) throw Object.assign(new Error("Enter a name."), { field: this.nameField });
    const { entry, override } = this;
    if (!entry) return [{ op: this.layout === "single" ? "set" : "add", path: this.path(), value: this.value() }];
    const isRenamed = this.nameField && this.name() !== String(entry.path.at(-1));
    return [{ op: "set", path: entry.path, value: this.value(), version: entry.version, override }, ...(isRenamed ? [{ op: "rename", path: entry.path, value: this.name() }] : [])];
  }

  /** Returns the field for a fault, this part if it has none, or null if the fault is in another entry. */
  find({ path = [], found = "", text }) {
    const own = this.path();
    if (!own.every((part, index) => String(part) === String(path[index]))) return null;
    const rest = path.slice(own.length + (this.layout === "list" ? 1 : 0));
    if (this.nameField && (rest[0] === "[key]" || (!rest.length && (/\bname\b/.test(found) || /already exists/.test(text))))) return this.nameField;
    if (this.menu && rest[0] === this.chooser.key) return this.menu;
    return ((rest.length || this.shape) && this.control.find(rest)) || this;
  }

  showError(message) {
    this.error.append(this.error.textContent ? " " : "", message);
    this.error.hidden = false;
  }
}
