// Watches that resume on another gateway without missing a change.
import { create } from "@bufbuild/protobuf";
import { Attempts } from "./attempts.js";
import { entryOf } from "./entries.js";
import { Silent, Unknown } from "./errors.js";
import { messagesOf } from "./gateways.js";
import { StorageService, WatchRequestSchema } from "./generated/storage_service_pb.js";
import { exact, integerTo } from "./limits.js";

const HEARTBEAT_MS = 2_000; // interval between the messages of an idle watch
const IDLE_TIMEOUT_MS = 6_000; // idle timeout before another gateway is tried

/**
 * Iterate over the changes with `for await`. Leaving the loop keeps the watch open; `close` ends it. After an
 * `Unavailable`, the caller can iterate again without missing a change.
 */
export class Watch {
  #calls;
  #request;
  #responses;
  #waiting = [];
  #call;
  #isClosed = false;
  #receivedRevision = 0;

  /** Resolves when the watch is open. */
  static async open(calls, prefixes, fromRevision) {
    const watch = new Watch();
    const ranges = prefixes.map((prefix) => ({ range: { case: "prefix", value: prefix } }));
    watch.#calls = calls;
    watch.#request = create(WatchRequestSchema, { ranges, fromRevision: integerTo(fromRevision, "from_revision") });
    await watch.#receive();
    watch.revision = watch.#receivedRevision;
    return watch;
  }

  [Symbol.asyncIterator]() {
    return { next: () => this.next() };
  }

  async next() {
    while (!this.#waiting.length) {
      this.revision = this.#receivedRevision;
      if (!(await this.#receive())) return { done: true, value: undefined };
    }
    return { done: false, value: this.#waiting.shift() };
  }

  /** Receives one response and queues its changes. Resolves to false if the watch has ended. */
  async #receive() {
    this.#responses ??= this.#stream();
    let next;
    try {
      next = await this.#responses.next();
    } catch (error) {
      this.#responses = undefined;
      throw error;
    }
    if (next.done) return false;
    this.#receivedRevision = exact(next.value.revision);
    for (const { entry, isDeleted } of next.value.changes) {
      this.#waiting.push({
        key: entry.address.key,
        revision: this.#receivedRevision,
        entry: isDeleted ? undefined : entryOf(entry),
      });
    }
    return true;
  }

  close() {
    this.#isClosed = true;
    this.#call?.cancel();
  }

  async *#stream() {
    const attempts = new Attempts(this.#calls.gateways, this.#calls.timeoutMs);
    // A gateway that has lost the store opens a watch and then fails it, so reopening may not count as progress.
    let openingCounts = true;
    let isOpen;
    let isSlow = false; // the last stream timed out, so a large message may be due
    const nextTimeoutMs = () => {
      const waitMs = isOpen && isSlow ? attempts.transferMs() : attempts.responseTimeoutMs(IDLE_TIMEOUT_MS);
      return isOpen && waitMs < IDLE_TIMEOUT_MS
        ? Math.min(IDLE_TIMEOUT_MS, Math.max(waitMs, 1_000) + HEARTBEAT_MS)
        : waitMs;
    };
    while (!this.#isClosed) {
      const [gateway, metadata] = await attempts.begin();
      isOpen = false;
      try {
        this.#call = gateway.stream(StorageService.method.watch, metadata, this.#request);
        let parts = []; // a revision with many changes arrives in parts, but is yielded as a whole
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
