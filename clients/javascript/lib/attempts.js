// Retries and the timeout of one call.
import { setTimeout as sleep } from "node:timers/promises";
import { NotAuthenticated, Silent, Unavailable, Unknown } from "./errors.js";
import { CONNECT_MS } from "./gateways.js";

const SILENCES_MAX = 3; // times that the wait for a response is doubled
const GRACE_MS = 1_000; // for the response to the last attempt, without which a write's outcome is unknown
const KEEPALIVE_MS = 20_000; // keep-alives have ended the connection to a frozen gateway by then
const TRANSFER_MAX_MS = 120_000; // for a chunk on a slow line, unless the timeout is longer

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
  #transferMs;
  #isTransfer = false; // whether the current wait is `#transferMs`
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
    this.#transferMs = gateways.count > 1 ? withinMs : Math.max(withinMs, TRANSFER_MAX_MS);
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
    this.#isTransfer = false;
    return this.#limited(firstMs * 2 ** this.#silences, this.#workMs);
  }

  /**
   * How long to wait for a large message, whose progress gRPC does not show. A connection that outlasts `KEEPALIVE_MS`
   * is alive, so the line may be slow. Such a wait can exceed the timeout, unless the gateways keep failing.
   */
  transferMs() {
    this.#isTransfer = this.#withinMs >= KEEPALIVE_MS && this.#failures <= this.#gateways.count;
    return this.#isTransfer ? this.#transferMs : this.leftMs;
  }

  /** Whether keep-alives would detect a frozen gateway too late to try another. */
  get needsProbe() {
    return this.#gateways.count > 1 && this.#withinMs < KEEPALIVE_MS;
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
    if (error instanceof Silent && this.#isTransfer && this.#transferMs < TRANSFER_MAX_MS) {
      this.#transferMs = Math.min(2 * this.#transferMs, TRANSFER_MAX_MS);
      this.succeeded({ isSlow: true }); // the next gateway gets twice the time
    }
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
