// Unary calls with retries. Reads are simply repeated; writes carry an identity that lets any gateway deduplicate them.
import { create } from "@bufbuild/protobuf";
import { WriteIdentitySchema } from "./generated/entry_pb.js";
import { StorageService } from "./generated/storage_service_pb.js";
import { NotAuthenticated, Unavailable, Unknown } from "./errors.js";
import { Attempts } from "./attempts.js";
import { serialize } from "./limits.js";

const ATTEMPT_MS = 5_000; // response timeout before another gateway is tried

export class Calls {
  #session;
  #isOpen = false;
  #serial = 0n;
  #inFlight = new Set();

  constructor(gateways, timeoutMs) {
    this.gateways = gateways;
    this.timeoutMs = timeoutMs;
  }

  /**
   * Sends an idempotent request with the given `fields` and resolves to the response. `startedMs` is the
   * `performance.now()` from which the timeout counts; the default is now.
   */
  read(method, fields, { startedMs, timeoutMs = this.timeoutMs } = {}) {
    return this.#callWithRetries(
      method,
      create(method.input, fields),
      new Attempts(this.gateways, timeoutMs, { startedMs }),
    );
  }

  /** Like `read`, but the request is applied only once, however often it is retried. `workMs` extends the timeout. */
  async change(method, fields, { workMs = 0, startedMs = performance.now() } = {}) {
    const request = create(method.input, fields);
    for (;;) {
      if (!this.#isOpen) serialize(method, request); // an invalid request does not wait for a session
      const opened = (this.#session ??= this.#open(startedMs));
      let session;
      try {
        session = await opened;
      } catch (error) {
        // An earlier call, whose timeout expires sooner, may have requested the session.
        if (error instanceof Unavailable && performance.now() < startedMs + this.timeoutMs) continue;
        throw error;
      }
      const serial = ++this.#serial;
      this.#inFlight.add(serial);
      const settled = this.#inFlight.values().next().value - 1n;
      request.identity = create(WriteIdentitySchema, { session, serial, settled });
      const attempts = new Attempts(this.gateways, this.timeoutMs, { isChange: true, workMs, startedMs });
      try {
        return await this.#callWithRetries(method, request, attempts);
      } catch (error) {
        if (error.field !== "identity.session") throw error;
        if (this.#session === opened) this.#session = undefined;
        if (attempts.mayBeApplied) throw new Unknown(error.message, error);
      } finally {
        this.#inFlight.delete(serial);
      }
    }
  }

  async #open(startedMs) {
    try {
      const { session } = await this.read(StorageService.method.openSession, {}, { startedMs });
      this.#isOpen = true;
      return session;
    } catch (error) {
      this.#session = undefined;
      throw error;
    }
  }

  /** Sends a command without retrying it: only the gateway that received it knows whether it was executed. */
  async command(method, fields, withinMs) {
    const data = serialize(method, create(method.input, fields));
    const attempts = new Attempts(this.gateways, this.timeoutMs, { isChange: true });
    for (;;) {
      const [gateway, metadata] = await attempts.begin();
      try {
        return await gateway.call(method, data, metadata, withinMs + Math.min(ATTEMPT_MS, attempts.leftMs));
      } catch (error) {
        if (!(error instanceof NotAuthenticated)) throw error;
        await attempts.failed(error);
      }
    }
  }

  async #callWithRetries(method, request, attempts) {
    const data = serialize(method, request);
    for (;;) {
      const [gateway, metadata] = await attempts.begin();
      try {
        const timeoutMs = attempts.responseTimeoutMs(ATTEMPT_MS);
        if (method === StorageService.method.write) return await gateway.writes.write(data, metadata, timeoutMs);
        return await gateway.call(method, data, metadata, timeoutMs);
      } catch (error) {
        await attempts.failed(error);
      }
    }
  }
}
