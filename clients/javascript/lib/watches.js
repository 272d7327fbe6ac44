// Watches that go on at another gateway, and miss nothing.
import { create } from "@bufbuild/protobuf";
import { Attempts } from "./attempts.js";
import { entryOf } from "./entries.js";
import { Silent, Unknown } from "./errors.js";
import { messagesOf } from "./gateways.js";
import { StorageService, WatchRequestSchema } from "./generated/storage_service_pb.js";
import { exact, integerTo } from "./limits.js";

const HEARTBEAT_MS = 2_000; // between two messages of an idle watch
const SILENCE_MS = 6_000; // until another gateway is asked

/**
 * `for await` each change; a loop that ends leaves it open, `close` ends it. After an `Unavailable` it can be asked
 * again, and still misses nothing.
 */
export class Watch {
  #calls;
  #request;
  #responses;
  #waiting = [];
  #call;
  #isClosed = false;
  #heard = 0;

  /** Resolves once it watches. */
  static async open(calls, prefixes, fromRevision) {
    const watch = new Watch();
    const ranges = prefixes.map((prefix) => ({ range: { case: "prefix", value: prefix } }));
    watch.#calls = calls;
    watch.#request = create(WatchRequestSchema, { ranges, fromRevision: integerTo(fromRevision, "from_revision") });
    await watch.#hear();
    watch.revision = watch.#heard;
    return watch;
  }

  [Symbol.asyncIterator]() {
    return { next: () => this.next() };
  }

  async next() {
    while (!this.#waiting.length) {
      this.revision = this.#heard;
      if (!(await this.#hear())) return { done: true, value: undefined };
    }
    return { done: false, value: this.#waiting.shift() };
  }

  /** Whether it goes on. */
  async #hear() {
    this.#responses ??= this.#follow();
    let next;
    try {
      next = await this.#responses.next();
    } catch (error) {
      this.#responses = undefined;
      throw error;
    }
    if (next.done) return false;
    this.#heard = exact(next.value.revision);
    for (const { entry, isDeleted } of next.value.changes) {
      this.#waiting.push({
        key: entry.address.key,
        revision: this.#heard,
        entry: isDeleted ? undefined : entryOf(entry),
      });
    }
    return true;
  }

  close() {
    this.#isClosed = true;
    this.#call?.cancel();
  }

  async *#follow() {
    const attempts = new Attempts(this.#calls.gateways, this.#calls.timeoutMs);
    // A gateway that has lost the store opens a watch and then fails it. Reopening is no progress then.
    let openingCounts = true;
    let isOpen;
    let isSlow = false; // the last stream fell silent, so a large message may be due
    const nextTimeoutMs = () => {
      const waitMs = isOpen && isSlow ? attempts.transferMs() : attempts.patienceMs(SILENCE_MS);
      return isOpen && waitMs < SILENCE_MS ? Math.min(SILENCE_MS, Math.max(waitMs, 1_000) + HEARTBEAT_MS) : waitMs;
    };
    while (!this.#isClosed) {
      const [gateway, metadata] = await attempts.begin();
      isOpen = false;
      try {
        this.#call = gateway.stream(StorageService.method.watch, metadata, this.#request);
        let parts = []; // of a revision with many changes: it is told whole
        for await (const response of messagesOf(this.#call, gateway.address, nextTimeoutMs)) {
          const isProgress = isOpen || openingCounts;
          isSlow &&= !isOpen || response.isPart;
          isOpen = true;
          if (response.isPart) {
            parts.push(...response.changes);
          } else {
            response.changes = parts.concat(response.changes);
            parts = [];
            this.#request.fromRevision = response.revision + 1n;
            yield response;
          }
          if (isProgress) attempts.succeeded({ idleMs: HEARTBEAT_MS }); // the caller's time does not count
        }
        throw new Unknown(`${gateway.address} ended the watch`);
      } catch (error) {
        openingCounts = isSlow = error instanceof Silent;
        if (!this.#isClosed) await attempts.failed(error);
      }
    }
  }
}
