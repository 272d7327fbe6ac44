// Batches concurrent writes into one call. Each write gets its own result.
import { create } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { StorageService, WriteResponseSchema } from "./generated/storage_service_pb.js";
import { Silent, errorOfStatus } from "./errors.js";

const GATHER_MS = 20; // maximum time that a write waits for the response to earlier writes
const WRITES_MAX = 100; // maximum number of writes in one call
const BYTES_MAX = 1 << 20;

/** Batches the writes to one gateway. A write does not wait if no other write is in flight. */
export class SharedWrites {
  #gateway;
  #waiting = [];
  #calls = 0;
  #immediate;
  #timer;

  constructor(gateway) {
    this.#gateway = gateway;
  }

  /** Sends a write, like `Gateway.call`. `request` is a serialized WriteRequest. */
  write(request, metadata, timeoutMs) {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ request, size: request.length, metadata, timeoutMs, resolve, reject });
      if (!this.#calls) this.#immediate ??= setImmediate(() => this.#send());
      else this.#timer ??= setTimeout(() => this.#send(), GATHER_MS);
    });
  }

  /** Sends all queued writes. */
  #send() {
    clearImmediate(this.#immediate);
    clearTimeout(this.#timer);
    this.#immediate = this.#timer = undefined;
    while (this.#waiting.length) {
      let [count, size] = [0, 0];
      do size += this.#waiting[count++].size;
      while (count < Math.min(WRITES_MAX, this.#waiting.length) && size + this.#waiting[count].size <= BYTES_MAX);
      this.#sendBatch(this.#waiting.splice(0, count));
    }
  }

  async #sendBatch(batch) {
    const timeoutMs = Math.max(...batch.map((write) => write.timeoutMs));
    const timers = batch.filter((write) => write.timeoutMs < timeoutMs).map(expire);
    this.#calls += 1;
    try {
      const results = await this.#results(batch, timeoutMs);
      for (const [index, { case: kind, value }] of results.entries()) {
        if (kind === "revision") batch[index].resolve(create(WriteResponseSchema, { revision: value }));
        else batch[index].reject(errorOfStatus(value));
      }
    } catch (error) {
      for (const write of batch) write.reject(error);
    } finally {
      timers.forEach(clearTimeout);
      this.#calls -= 1;
      if (this.#waiting.length) this.#send();
    }
  }

  async #results(batch, timeoutMs) {
    const { write, writeEach } = StorageService.method;
    const [{ request, metadata }] = batch.slice(-1);
    if (batch.length === 1) {
      const { revision } = await this.#gateway.call(write, request, metadata, timeoutMs);
      return [{ case: "revision", value: revision }];
    }
    const writer = new BinaryWriter();
    for (const waiting of batch) {
      writer.tag(writeEach.input.field.writes.number, WireType.LengthDelimited).bytes(waiting.request);
    }
    const response = await this.#gateway.call(writeEach, writer.finish(), metadata, timeoutMs);
    return response.results.map((item) => item.result);
  }
}

function expire({ reject, timeoutMs }) {
  return setTimeout(() => reject(new Silent(`no response within ${timeoutMs / 1000} s`)), timeoutMs);
}
