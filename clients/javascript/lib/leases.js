// Leases: keys that are deleted when the program that wrote them ends.
import { create } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Denied, Invalid, NotAuthenticated, NotFound, Unavailable } from "./errors.js";
import { StorageService } from "./generated/storage_service_pb.js";
import { exact } from "./limits.js";
import { nowMs } from "./timers.js";

const { grantLease, renewLeases, revokeLeases } = StorageService.method;
const VALID_FOR = 0.9; // fraction of the TTL, counted from sending a renewal, because clocks run at different rates
const RENEW_AFTER = 0.25; // fraction of the TTL
const RETRY_MIN_MS = 100;
const RETRY_MAX_MS = 2_000;
const ATTEMPT_MAX_MS = 10_000;
const TICK_MS = 1_000; // timers stop during a suspend, so the clock is read this often
const REVOKE_LOST_MS = 1_000;

/**
 * A lease that is renewed until `end` is called, which deletes its keys.
 *
 * A loss is final once `check` or `onLost` has reported it. Until then renewals continue past the deadline, because a
 * successful one proves that the lease never expired.
 */
export class Lease {
  #calls;
  #ttlMs;
  #onLost;
  #leases; // the `leases` field of requests
  #timer;
  #lost = "";
  #sentMs; // when the newest successful request was sent
  #dueMs; // when the next attempt starts
  #tries = 0; // attempts since the last success
  #lastError = "no response";

  static async open(calls, seconds, onLost) {
    const lease = new Lease();
    lease.#calls = calls;
    lease.#ttlMs = seconds * 1000;
    lease.#onLost = onLost;
    const startedMs = performance.now();
    while (!(await lease.#grant(startedMs)));
    lease.#dueMs = lease.#sentMs + RENEW_AFTER * lease.#ttlMs;
    lease.#wakeIn(0);
    return lease;
  }

  /** Throws `NotFound` if the lease has ended or may have expired. It does not contact a gateway. */
  check() {
    if (this.#isLost()) throw this.#error();
  }

  async end() {
    const wasLost = this.#isLost();
    this.#lost ||= "was ended by this program";
    this.#onLost = undefined;
    clearTimeout(this.#timer);
    if (this.#calls.gateways.isClosed) return;
    const timeoutMs = wasLost ? Math.min(REVOKE_LOST_MS, this.#calls.timeoutMs) : undefined;
    try {
      await this.#calls.read(revokeLeases, { leases: this.#leases }, { timeoutMs });
    } catch (error) {
      // A lost lease that cannot be revoked expires anyway.
      if (!wasLost || !(error instanceof Unavailable || error instanceof Denied)) throw error;
    }
  }

  /** Resolves to false if the lease expired before its grant arrived. */
  async #grant(startedMs) {
    this.#sentMs = nowMs();
    const { lease } = await this.#calls.change(grantLease, { ttl: durationFromMs(this.#ttlMs) }, { startedMs });
    this.id = exact(lease);
    this.#leases = [lease];
    if (nowMs() - this.#sentMs <= RENEW_AFTER * this.#ttlMs) return true;
    this.#sentMs = nowMs();
    return !(await this.#calls.read(renewLeases, { leases: this.#leases }, { startedMs })).ended.length;
  }

  get #leftMs() {
    return this.#sentMs + VALID_FOR * this.#ttlMs - nowMs();
  }

  /** Returns whether the lease is lost. Once it has returned true, it always does. */
  #isLost() {
    if (this.#calls.gateways.isClosed) this.#lost ||= "is no longer renewed: the client is closed";
    if (this.#leftMs <= 0) this.#lost ||= `may have expired: it was not renewed in time (${this.#lastError})`;
    return Boolean(this.#lost);
  }

  #error() {
    return new NotFound(`lease ${this.id} ${this.#lost}`, { field: "lease", found: String(this.id) });
  }

  #wakeIn(delayMs) {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#tick(), Math.max(0, delayMs)).unref();
  }

  /** Starts a renewal if one is due. Earlier ones keep running, because the network may be slow. */
  #tick() {
    const { gateways } = this.#calls;
    const onLost = this.#onLost;
    if (onLost && this.#isLost()) {
      this.#onLost = undefined;
      onLost(this.#error());
    }
    if (this.#lost || gateways.isClosed) return;
    const leftMs = this.#leftMs;
    if (nowMs() >= this.#dueMs) {
      const retryMs = (leftMs > 0 ? leftMs : this.#ttlMs) / 4;
      this.#dueMs = nowMs() + Math.min(Math.max(retryMs, RETRY_MIN_MS), RETRY_MAX_MS);
      this.#renew(gateways.afterCurrent(this.#tries++)).then(() => this.#wakeIn(0));
    }
    this.#wakeIn(Math.min(this.#dueMs - nowMs(), TICK_MS, leftMs > 0 ? leftMs : TICK_MS));
  }

  async #renew(gateway) {
    const { gateways } = this.#calls;
    const startedMs = nowMs();
    try {
      const { sentMs, hasEnded } = await this.#sendRenewal(gateway);
      if (hasEnded) {
        this.#lost ||= "has ended: it expired or was revoked";
      } else if (sentMs > this.#sentMs) {
        this.#sentMs = sentMs;
        this.#dueMs = sentMs + RENEW_AFTER * this.#ttlMs;
        this.#tries = 0;
        this.#lastError = "no response";
        gateways.prefer(gateway);
      }
    } catch (error) {
      if (error instanceof Denied || error instanceof Invalid) this.#lost ||= `cannot be renewed: ${error.message}`;
      gateways.addAlternatives(error);
      if (startedMs > this.#sentMs) {
        this.#lastError = error.message;
        this.#dueMs = Math.min(this.#dueMs, nowMs() + (this.#tries % gateways.count ? 0 : RETRY_MIN_MS));
      }
    }
  }

  async #sendRenewal(gateway) {
    const { tokens } = this.#calls.gateways;
    const limitMs = Math.min(this.#ttlMs, ATTEMPT_MAX_MS);
    await gateway.connect(limitMs);
    const metadata = await tokens.metadata(gateway, limitMs);
    const request = create(renewLeases.input, { leases: this.#leases });
    const sentMs = nowMs();
    try {
      return { sentMs, hasEnded: (await gateway.call(renewLeases, request, metadata, limitMs)).ended.length > 0 };
    } catch (error) {
      if (!(error instanceof NotAuthenticated)) throw error;
      tokens.discard(metadata); // the next attempt logs in again
      throw new Unavailable(error.message);
    }
  }
}
