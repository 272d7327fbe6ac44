// The entrance for all imports: a table of tags and devices, a signal list, another program's file, or a device that describes itself.

import { api, base } from "./console.js";
import { button, openDialog, useStyles } from "./dialogs.js";
import { chosen, field } from "./discovery.js";
import { refreshDraft } from "./draft.js";
import { element } from "./elements.js";
import { hint, notice, previewOf, templateButton } from "./tag-files.js";

const POLL_MS = 400;
const TABLE = ""; // the format of an export
const BY_SUFFIX = {
  xlsx: "csv", xlsm: "csv", xlsb: "csv", xls: "csv", ods: "csv", tsv: "csv", txt: "csv", conf: "telegraf", toml: "telegraf", dcf: "eds",
  sdf: "tia", db: "tia", udt: "tia", scl: "tia", awl: "tia", asc: "tia", yaml: "homeassistant", yml: "homeassistant", json: "thingsboard",
  scd: "scl", cid: "scl", icd: "scl", iid: "scl",
};

const option = (value, text) => element("option", { value }, text);
const labelled = (text, ...content) => element("label", {}, text, ...content);

/**
 * Opens the dialog, for one device or the whole site. Resolves to whether the draft has changed.
 * `onJob(id)` gets the job that has converted a file. By default, Find tags or the editor opens it.
 */
export async function openImport(device = "", onJob = null) {
  await useStyles("tag-files.css");
  const page = device ? `devices/${encodeURIComponent(device)}/browse` : "configuration";
  const { dialog } = new ImportDialog(device, onJob ?? ((id) => location.assign(new URL(`${page}?found=${id}`, base))));
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "saved")));
}

class ImportDialog {
  #file = element("input", { type: "file", name: "file", onchange: () => this.#inspect(this.#file.files[0]) });
  #format = element("select", { name: "format", onchange: () => this.#useFormat() }, option(TABLE, "Table of tags, or signal list"));
  #encoding = element("select", { name: "encoding", onchange: () => this.#preview() });
  #words = element("p", { className: "words" });
  #remove = element("input", { type: "checkbox", name: "remove", onchange: () => this.#preview() });
  #keep = element("input", { type: "checkbox", name: "keep", onchange: () => this.#preview() });
  #octets = element("select", { name: "octets", onchange: () => this.#preview() },
    option("", "Choose …"), option("high-first", "High octet first: 0.1.2 is 258"), option("low-first", "Low octet first: 2.1.0 is 258"));
  #address = element("input", { name: "address", autocomplete: "off", oninput: () => this.#preview() });
  #password = element("input", { name: "password", type: "password", autocomplete: "off" });
  #options = element("div", { className: "fields", oninput: () => this.#preview() });
  #result = element("div", { className: "result", role: "status" });
  #next = button("", null, "main");
  #parts;
  #listing = null;
  #tools = [];
  #upload = null; // the name, bytes and encodings of the file as it was when it was chosen, and the questions that it has raised
  #steps = 0;

  constructor(device, onJob) {
    Object.assign(this, { device, onJob });
    this.#parts = {
      file: element("label", { className: "drop" }, "Drop a file here, or choose one", this.#file),
      format: labelled("Format", this.#format),
      peer: element("div", { className: "fields" }, labelled("Device address", this.#address), labelled("Password, if an option names a user", this.#password)),
      encoding: element("div", {}, labelled("Encoding", element("small", {}, "The file does not state its encoding. Choose the one in which the words below are right."), this.#encoding), this.#words),
      table: element("div", {},
        hint(`Each column is a key of the tags, such as at, type or unit${device ? "" : ", or a server's name and a key, such as “scada address” or “scada scale”"}. An empty cell removes a tag's setting${device ? "" : ", but keeps a server's. A list with the columns device, link, unit and use creates devices"}.`),
        device ? null : templateButton()),
      octets: labelled("Order of the octets", element("small", {}, "The file has addresses such as 10.2.31. Ask its author which octet comes first."), this.#octets),
      remove: element("label", { className: "check" }, this.#remove, "Remove tags that are not in the file"),
      keep: element("label", { className: "check" }, this.#keep, "Skip the rows that would move a server's address"),
      options: element("details", { className: "advanced" }, element("summary", {}, "Options"), this.#options),
    };
    this.dialog = openDialog("tag-import", device ? `Import tags into ${device}` : "Import",
      hint("An edited export, a signal list, a register list, a PLC project or another program's configuration. Nothing runs until you apply the draft."),
      Object.values(this.#parts), this.#result, element("div", { className: "dialog-actions" }, button("Cancel", () => this.dialog.close()), this.#next));
    this.dialog.classList.add("wide");
    this.dialog.ondragover = (event) => event.preventDefault();
    this.dialog.ondrop = (event) => {
      event.preventDefault();
      this.#file.files = event.dataTransfer.files;
      this.#inspect(this.#file.files[0]);
    };
    this.#file.addEventListener("click", () => { // so that choosing the same file again, after correcting it, is a change
      this.#file.value = "";
      this.#inspect(null);
    });
    this.#preview();
    if (!device) this.#step("", () => this.#listFormats());
  }

  get #tool() {
    return this.#tools.find(({ name }) => name === this.#format.value);
  }

  /** Runs `work(isCurrent)` and shows its error. A later step makes it obsolete. */
  async #step(text, work) {
    const number = ++this.#steps;
    const isCurrent = () => number === this.#steps && this.dialog.open;
    this.#next.disabled = true;
    this.#result.replaceChildren(text && hint(text));
    try {
      await work(isCurrent);
    } catch (error) {
      if (!isCurrent()) return;
      this.#result.replaceChildren(notice("bad", `${error.message}.`));
      this.#next.disabled = !this.#canConvert;
    }
  }

  get #canConvert() {
    return Boolean(this.#tool?.asks_device ? this.#address.value.trim() : this.#tool && this.#upload);
  }

  #offer(label, onclick, isEnabled = true) {
    Object.assign(this.#next, { textContent: label, onclick, disabled: !isEnabled });
  }

  /** Adds the formats to the menu once: for a device, only those in `names`. */
  #listFormats(names) {
    this.#listing ??= api("GET", "discovery").then(({ imports }) => {
      this.#tools = imports.filter(({ name }) => !this.device || names.includes(name));
      for (const [label, isDevice] of [["From a file", false], ["From a device", true]]) {
        const tools = this.#tools.filter((tool) => Boolean(tool.asks_device) === isDevice);
        if (tools.length) this.#format.append(element("optgroup", { label }, tools.map(({ name, note }) => option(name, note ? `${name} (${note.replace(/^FILE is /, "")})` : name))));
      }
    }, (error) => {
      this.#listing = null;
      throw error;
    });
    return this.#listing;
  }

  #inspect(file) {
    this.#upload = null;
    [this.#octets.value, this.#remove.checked, this.#keep.checked] = ["", false, false]; // the answers belong to one file
    this.#preview();
    if (!file) return;
    this.#step(`Reading ${file.name} …`, async () => {
      const body = new Blob([await file.arrayBuffer()]);
      const facts = await api("POST", `config/tags/inspect?${new URLSearchParams({ device: this.device })}`, body).catch((error) => {
        if (error.status !== 413 || error.problem.expected === undefined) throw error; // a proxy has its own limit
        const format = BY_SUFFIX[file.name.split(".").pop().toLowerCase()] ?? "FORMAT";
        throw new Error(`${file.name} is larger than the console's limit of 16 MiB. Use the command: gateway import ${format} FILE`);
      });
      await this.#listFormats(facts.formats);
      if (file !== this.#file.files[0]) return;
      this.#upload = { name: file.name, body, encodings: facts.encodings, asked: new Set() };
      this.#encoding.replaceChildren(...facts.encodings.map(({ name, label, words }) => option(name, `${label}: ${words.slice(0, 2).join(", ")}`)));
      const suffix = file.name.split(".").pop().toLowerCase();
      const usual = BY_SUFFIX[suffix] || suffix;
      const likely = this.#tools.find(({ name }) => name === usual) ?? (this.device && (this.#tools.find(({ name }) => name.endsWith(usual)) ?? this.#tools[0]));
      const format = facts.is_signal_list || facts.is_table || !likely ? TABLE : likely.name;
      if (format === this.#format.value || (this.#format.dataset.chosen && !this.#tool?.asks_device)) return this.#preview();
      this.#format.value = format;
      return this.#useFormat("");
    });
  }

  /** Shows the options of the format. One that the user has chosen stays for the next file. */
  #useFormat(chosenBy = "user") {
    this.#format.dataset.chosen = chosenBy;
    this.#options.replaceChildren(...(this.#tool?.options ?? []).map(field));
    this.#preview();
  }

  /** Shows the fields that apply, and what a table would change. */
  #preview() {
    const [tool, upload] = [this.#tool, this.#upload];
    const encoding = !tool?.asks_device && upload?.encodings[this.#encoding.selectedIndex];
    const shown = { file: !tool?.asks_device, format: !this.device || upload, peer: tool?.asks_device, encoding, table: !tool && !upload, options: tool?.options?.length };
    for (const [name, part] of Object.entries(this.#parts)) part.hidden = !(shown[name] || (!tool && upload?.asked.has(name)));
    this.#words.replaceChildren(...(encoding?.words ?? []).map((word) => element("samp", {}, word)));
    if (tool) return this.#step("", () => this.#offer("Read", () => this.#convert(), this.#canConvert));
    this.#offer("Add to the draft", null, false);
    if (!upload) return this.#step("", () => {});
    return this.#sendTable();
  }

  /** Previews a table, or saves it with the user's `answers`. */
  #sendTable(answers = null) {
    return this.#step(answers ? "Importing …" : "Checking …", async (isCurrent) => {
      const [upload, remove, moves] = [this.#upload, this.#remove.checked, this.#keep.checked ? "keep" : "ask"];
      const query = new URLSearchParams({ device: this.device, file: upload.name, encoding: this.#encoding.value, octets: this.#octets.value, remove, moves, save: Boolean(answers), ...answers });
      const preview = await api("POST", `config/tags/import?${query}`, upload.body);
      if (preview.is_saved) {
        await refreshDraft();
        this.dialog.close("saved");
      } else if (isCurrent()) {
        for (const [name, applies] of [["octets", preview.needs_octets], ["remove", preview.missing.count], ["keep", preview.moves.length]]) {
          if (applies) upload.asked.add(name);
          this.#parts[name].hidden = !upload.asked.has(name);
        }
        if (preview.needs_octets) return this.#result.replaceChildren();
        this.#result.replaceChildren(...previewOf(preview, remove, (given) => this.#offer("Add to the draft", () => this.#sendTable(given), Boolean(given))));
      }
    });
  }

  #convert() {
    const { name, body } = this.#tool.asks_device ? { name: this.#address.value.trim(), body: new Blob([this.#password.value]) } : this.#upload;
    return this.#step(`Reading ${name} …`, async (isCurrent) => {
      const options = chosen(this.#options);
      const encoding = options.some(([key]) => key === "encoding") ? "" : this.#encoding.value; // the option allows any other
      const query = new URLSearchParams([["format", this.#format.value], ["file", name], ["encoding", encoding], ...options.map((pair) => ["option", pair.join("=")])]);
      let job = await api("POST", `import?${query}`, body);
      while (job.state === "running" && isCurrent()) { // otherwise it continues on the Jobs page
        await new Promise((resolve) => setTimeout(resolve, POLL_MS));
        job = await api("GET", `jobs/${job.id}`);
      }
      if (!isCurrent()) return;
      this.#result.replaceChildren(job.has_draft ? hint("Check the remarks before you continue.") : notice("bad", `No tags were found in ${name}. Check the format and the options.`),
        element("pre", { className: "lines", tabIndex: 0 }, job.lines.join("\n")));
      this.#next.disabled = false;
      if (!job.has_draft) return;
      this.#offer(this.device ? "Pick these tags" : "Open in editor", () => {
        this.dialog.close();
        this.onJob(job.id);
      });
    });
  }
}
