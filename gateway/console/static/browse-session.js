// The gateway's browse session for one device. It is closed when the page is hidden or left, and reopened on demand.

import { api, base } from "./console.js";

const REOPENS_MAX = 3; // within REOPENS_MS; beyond that, another tab is competing for the connection
const REOPENS_MS = 20000;

export class BrowseSession {
  sharesLogin = false; // the user accepts that a second login may disconnect a running one
  #id = "";
  #opening = null;
  #lostAt = [];

  /** `onOpen(view)` gets the description of the device each time that the session is opened. */
  constructor(device, onOpen) {
    Object.assign(this, { device, onOpen });
    addEventListener("pagehide", () => this.close());
    document.addEventListener("visibilitychange", () => document.hidden && this.close());
  }

  /** Opens a new session, and resolves to the description of the device. */
  open() {
    this.#opening ??= this.#open().finally(() => { this.#opening = null; });
    return this.#opening;
  }

  async #open() {
    await this.close();
    const view = await api("POST", "browse", { device: this.device, share_login: this.sharesLogin });
    this.#id = view.id;
    this.onOpen(view);
    return view;
  }

  async close() {
    const id = this.#id;
    this.#id = "";
    if (!id) return;
    const options = { method: "DELETE", headers: { "X-CSRF-Token": document.body.dataset.csrf }, keepalive: true };
    await fetch(new URL(`api/v1/browse/${id}`, base), options).catch(() => {}); // the gateway also closes idle sessions
  }

  /** Reads one page. An error has `isFinal` if repeating the request will not help. */
  async page(query) {
    if (!this.#id) await this.#reopen();
    try {
      return await api("POST", `browse/${this.#id}/page`, query);
    } catch (error) {
      if (error.status !== 404) throw Object.assign(error, { isFinal: error.status === 500 });
    }
    this.#id = ""; // after a reload of the configuration, or an idle period
    this.#lostAt = [...this.#lostAt.filter((time) => performance.now() - time < REOPENS_MS), performance.now()];
    if (this.#lostAt.length <= REOPENS_MAX) return this.page(query);
    this.#lostAt = [];
    throw Object.assign(new Error("the connection is in use by another page"), { isFinal: true });
  }

  async #reopen() {
    const view = await this.open().catch((error) => { throw Object.assign(error, { isFinal: ![0, 503].includes(error.status) }); });
    if (!view.id) throw Object.assign(new Error(view.unavailable), { isFinal: true });
  }
}
