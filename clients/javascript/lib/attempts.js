// Retries and the timeout of one call.
import { setTimeout as sleep } from "node:timers/promises";
import { NotAuthenticated, Silent, Unavailable, Unknown } from "./errors.js";
import { CONNECT_MS } from "./gateways.js";

const DOUBLINGS_MAX = 3; // maximum number of times that the response timeout is doubled
const GRACE_MS = 1_000; // extra time for the last attempt's response, without which a write's outcome is unknown
const KEEPALIVE_MS = 20_000; // keep-alives detect a frozen gateway within this time
const TRANSFER_MAX_MS = 120_000; // limit for one chunk on a slow network, unless the timeout is longer

/** The retry state of one call: tries one gateway after another until it gets a response or times out. */
export class Attempts {
  #gateways;
  #withinMs;
  #isChange;
  #workMs;
  #gateway;
  #metadata;
  #endMs;
  #failures;
  #timeoutCount;
  #hasNewToken;
  #transferMs;
  #isTransfer = false; // whether the current wait is `#transferMs`
  mayBeApplied = false;

  /**
   * `isChange` is whether the caller must learn that the request may have been applied. `workMs` is the time that a
   * healthy gateway needs in addition to the timeout. `startedMs` is when the timeout started, if this request is one
   * of several in a call.
   */
  constructor(gateways, withinMs, { isChange = false, workMs = 0, startedMs } = {}) {
    this.#gateways = gateways;
    this.#withinMs = withinMs;
    this.#isChange = isChange;
    this.#workMs = workMs;
    this.#transferMs = gateways.count > 1 ? withinMs : Math.max(withinMs, TRANSFER_MAX_MS);
    this.succeeded();
    if (startedMs !== undefined) this.#endMs = startedMs + withinMs + workMs;
  }

  /**
   * Restarts the timeout, because a stream made progress. If `isSlow` is true, the doubled response timeouts are kept.
   * `idleMs` is how long a healthy stream may be idle from now on.
   */
  succeeded({ isSlow = false, idleMs = 0 } = {}) {
    this.#endMs = performance.now() + this.#withinMs + this.#workMs + idleMs;
    this.#failures = 0;
    if (!isSlow) this.#timeoutCount = 0;
    this.#hasNewToken = false;
  }

  /** The maximum time that the next attempt may take. */
  get leftMs() {
    const graceMs = Math.min(GRACE_MS, this.#withinMs);
    const leftMs = this.#endMs - performance.now();
    return leftMs > graceMs ? leftMs : Math.max(0, graceMs + Math.min(0, leftMs));
  }

  /** Returns the response timeout. It doubles after each timeout, because the network may be slow. */
  responseTimeoutMs(firstMs) {
    this.#isTransfer = false;
    return this.#limited(firstMs * 2 ** this.#timeoutCount, this.#workMs);
  }

  /**
   * Returns the timeout for a large message, whose progress gRPC does not report. A connection that outlasts
   * `KEEPALIVE_MS` is alive, so the network may just be slow. This wait can exceed the call's timeout, unless the
   * gateways keep failing.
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

  /** Connects and logs in. Resolves to the gateway and the metadata; throws on a timeout or rejection. */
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
      if (!this.leftMs) throw this.#timedOut(`${this.#gateway.address} became ready after the timeout`);
      return [this.#gateway, this.#metadata];
    }
  }

  /** Records a failed attempt and waits until the next one is due. Throws if there is no retry. */
  async failed(error, { wasSent = true } = {}) {
    if (error instanceof NotAuthenticated && wasSent && !this.#hasNewToken) {
      this.#hasNewToken = true;
      this.#gateways.tokens.discard(this.#metadata);
      return;
    }
    const isFinal = !(error instanceof Unavailable || error instanceof Unknown);
    if (isFinal || error.field === "identity.session") throw error;
    if (error.field === "site" && !this.mayBeApplied) throw error; // another site is down
    if (error instanceof Silent && this.#timeoutCount < DOUBLINGS_MAX) this.#timeoutCount += 1;
    if (error instanceof Silent && this.#isTransfer && this.#transferMs < TRANSFER_MAX_MS) {
      this.#transferMs = Math.min(2 * this.#transferMs, TRANSFER_MAX_MS);
      this.succeeded({ isSlow: true }); // the next gateway gets twice the time
    }
    this.mayBeApplied ||= wasSent && error instanceof Unknown;
    this.#gateways.addAlternatives(error);
    this.#gateways.failOver(this.#gateway);
    if (performance.now() >= this.#endMs) throw this.#timedOut(error.message);
    this.#failures += 1;
    if (this.#failures % this.#gateways.count === 0) {
      const leftMs = Math.max(0, this.#endMs - performance.now());
      await sleep(Math.min(1_000, 50 * this.#failures, leftMs)); // every gateway has failed in turn
    }
  }

  #timedOut(reason) {
    const kind = this.#isChange && this.mayBeApplied ? Unknown : Unavailable;
    return new kind(`no gateway responded within ${this.#withinMs / 1000} s; last error: ${reason}`);
  }
}
