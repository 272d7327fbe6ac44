// Single calls: reads are repeated at will, writes under an identity that every gateway remembers.
import { create } from "@bufbuild/protobuf";
import { WriteIdentitySchema } from "./generated/entry_pb.js";
import { StorageService } from "./generated/storage_service_pb.js";
import { NotAuthenticated, Unavailable, Unknown } from "./errors.js";
import { Attempts } from "./attempts.js";
import { serialize } from "./limits.js";

const ATTEMPT_MS = 5_000; // until another gateway is asked

export class Calls {
  #session;
  #isOpen = false;
  #serial = 0n;
  #unanswered = new Set();

  constructor(gateways, timeoutMs) {
    this.gateways = gateways;
    this.timeoutMs = timeoutMs;
  }

  /** `fields`: of the request. `beganMs`: the `performance.now()` from which the timeout counts, if not from now. */
  read(method, fields, { beganMs, timeoutMs = this.timeoutMs } = {}) {
    return this.#ask(method, create(method.input, fields), new Attempts(this.gateways, timeoutMs, { beganMs }));
  }

  /** As `read`, but applied once however often it is retried. `workMs`: added to the timeout. */
  async change(method, fields, { workMs = 0, beganMs = performance.now() } = {}) {
    const request = create(method.input, fields);
    for (;;) {
      if (!this.#isOpen) serialize(method, request); // an invalid request does not wait for a session
      const opened = (this.#session ??= this.#open(beganMs));
      let session;
      try {
        session = await opened;
      } catch (error) {
        // An earlier call, whose timeout ends sooner, may have asked for it
        if (error instanceof Unavailable && performance.now() < beganMs + this.timeoutMs) continue;
        throw error;
      }
      const serial = ++this.#serial;
      this.#unanswered.add(serial);
      const settled = this.#unanswered.values().next().value - 1n;
      request.identity = create(WriteIdentitySchema, { session, serial, settled });
      const attempts = new Attempts(this.gateways, this.timeoutMs, { isChange: true, workMs, beganMs });
      try {
        return await this.#ask(method, request, attempts);
      } catch (error) {
        if (error.field !== "identity.session") throw error;
        if (this.#session === opened) this.#session = undefined;
        if (attempts.mayHaveHappened) throw new Unknown(error.message, error);
      } finally {
        this.#unanswered.delete(serial);
      }
    }
  }

  async #open(beganMs) {
    try {
      const { session } = await this.read(StorageService.method.openSession, {}, { beganMs });
      this.#isOpen = true;
      return session;
    } catch (error) {
      this.#session = undefined;
      throw error;
    }
  }

  /** Sent once: nobody but the gateway that has got it knows whether it was carried out. */
  async command(method, fields, withinMs) {
    const data = serialize(method, create(method.input, fields));
    const attempts = new Attempts(this.gateways, this.timeoutMs, { isChange: true });
    for (;;) {
      const [gateway, metadata] = await attempts.begin();
      try {
        return await gateway.ask(method, data, metadata, withinMs + Math.min(ATTEMPT_MS, attempts.leftMs));
      } catch (error) {
        if (!(error instanceof NotAuthenticated)) throw error;
        await attempts.failed(error);
      }
    }
  }

  async #ask(method, request, attempts) {
    const data = serialize(method, request);
    for (;;) {
      const [gateway, metadata] = await attempts.begin();
      try {
        const timeoutMs = attempts.patienceMs(ATTEMPT_MS);
        if (method === StorageService.method.write) return await gateway.writes.write(data, metadata, timeoutMs);
        return await gateway.ask(method, data, metadata, timeoutMs);
      } catch (error) {
        await attempts.failed(error);
      }
    }
  }
}
