// Retries and the timeout of one call.
import { setTimeout as sleep } from "node:timers/promises";
import { NotAuthenticated, Silent, Unavailable, Unknown } from "./errors.js";
import { CONNECT_MS } from "./gateways.js";

const SILENCES_MAX = 3; // times that the wait for a response is doubled
const GRACE_MS = 1_000; // for the response to the last attempt, without which a write's outcome is unknown

/** Tries one gateway after another until a call is answered or times out. */
export class Attempts {
  #gateways;
  #withinMs;
  #isChange;
  #workMs;
  #gateway;
  #metadata;
  #endMs;
  #failures;
  #silences;
  #hasNewToken;
  mayHaveHappened = false;

  /**
   * `isChange`: whether the caller must know that the request may have been applied. `workMs`: time that a healthy
   * gateway needs in addition to the timeout. `beganMs`: when the timeout started, if this request is one of several.
   */
  constructor(gateways, withinMs, { isChange = false, workMs = 0, beganMs } = {}) {
    this.#gateways = gateways;
    this.#withinMs = withinMs;
    this.#isChange = isChange;
    this.#workMs = workMs;
    this.succeeded();
    if (beganMs !== undefined) this.#endMs = beganMs + withinMs + workMs;
  }

  /**
   * Restarts the timeout, because a stream made progress. `isSlow`: keep the longer waits. `idleMs`: how long a healthy
   * stream may be quiet from now on.
   */
  succeeded({ isSlow = false, idleMs = 0 } = {}) {
    this.#endMs = performance.now() + this.#withinMs + this.#workMs + idleMs;
    this.#failures = 0;
    if (!isSlow) this.#silences = 0;
    this.#hasNewToken = false;
  }

  /** The longest that an attempt may still take. */
  get leftMs() {
    const graceMs = Math.min(GRACE_MS, this.#withinMs);
    const leftMs = this.#endMs - performance.now();
    return leftMs > graceMs ? leftMs : Math.max(0, graceMs + Math.min(0, leftMs));
  }

  /** How long to wait for a response. It doubles after each silence, because the line may be slow. */
  patienceMs(firstMs) {
    return this.#limited(firstMs * 2 ** this.#silences, this.#workMs);
  }

  /** How long to wait for a chunk. With a single gateway, starting again would only lose time. */
  transferMs(firstMs) {
    return this.#gateways.count > 1 ? this.patienceMs(firstMs) : this.leftMs;
  }

  #limited(waitMs, workMs = 0) {
    const shareMs = this.#gateways.count > 1 ? this.#withinMs / 2 : Infinity; // leave time for another gateway
    return Math.min(Math.min(waitMs, shareMs) + workMs, this.leftMs);
  }

  /** Connects and logs in. Resolves to the gateway and the metadata; throws on a timeout or a refusal. */
  async begin() {
    for (;;) {
      this.#gateway = this.#gateways.current;
      try {
        await this.#gateway.connect(this.#limited(CONNECT_MS));
        this.#metadata = await this.#gateways.tokens.metadata(this.#gateway, this.#limited(CONNECT_MS));
      } catch (error) {
        await this.failed(error, { wasSent: false });
        continue;
      }
      if (!this.leftMs) throw this.#timedOut(`${this.#gateway.address} was ready too late`);
      return [this.#gateway, this.#metadata];
    }
  }

  /** Resolves when the next attempt is due. Throws if there will be none. */
  async failed(error, { wasSent = true } = {}) {
    if (error instanceof NotAuthenticated && wasSent && !this.#hasNewToken) {
      this.#hasNewToken = true;
      this.#gateways.tokens.forget(this.#metadata);
      return;
    }
    const isOver = !(error instanceof Unavailable || error instanceof Unknown);
    if (isOver || error.field === "identity.session") throw error;
    if (error instanceof Silent && this.#silences < SILENCES_MAX) this.#silences += 1;
    this.mayHaveHappened ||= wasSent && error instanceof Unknown;
    this.#gateways.learn(error);
    this.#gateways.leave(this.#gateway);
    if (performance.now() >= this.#endMs) throw this.#timedOut(error.message);
    this.#failures += 1;
    if (this.#failures % this.#gateways.count === 0) {
      const leftMs = Math.max(0, this.#endMs - performance.now());
      await sleep(Math.min(1_000, 50 * this.#failures, leftMs)); // all of them, in a row
    }
  }

  #timedOut(reason) {
    const kind = this.#isChange && this.mayHaveHappened ? Unknown : Unavailable;
    return new kind(`no gateway answered within ${this.#withinMs / 1000} s; the last one: ${reason}`);
  }
}
