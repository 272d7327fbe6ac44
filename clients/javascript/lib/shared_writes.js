// Lets writes that are on their way at the same time share a call, each with an answer of its own.
import { create } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { StorageService, WriteResponseSchema } from "./generated/storage_service_pb.js";
import { Silent, errorOfStatus } from "./errors.js";

const GATHER_MS = 20; // that writes wait at most for the answer to others
const WRITES_MAX = 100; // in a call
const BYTES_MAX = 1 << 20;

/** Of one gateway. Who writes alone waits for nobody. */
export class SharedWrites {
  #gateway;
  #waiting = [];
  #calls = 0;
  #immediate;
  #timer;

  constructor(gateway) {
    this.#gateway = gateway;
  }

  /** As `Gateway.ask`. `request`: the bytes of a WriteRequest. */
  write(request, metadata, timeoutMs) {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ request, size: request.length, metadata, timeoutMs, resolve, reject });
      if (!this.#calls) this.#immediate ??= setImmediate(() => this.#send());
      else this.#timer ??= setTimeout(() => this.#send(), GATHER_MS);
    });
  }

  /** All that are here. */
  #send() {
    clearImmediate(this.#immediate);
    clearTimeout(this.#timer);
    this.#immediate = this.#timer = undefined;
    while (this.#waiting.length) {
      let [count, size] = [0, 0];
      do size += this.#waiting[count++].size;
      while (count < Math.min(WRITES_MAX, this.#waiting.length) && size + this.#waiting[count].size <= BYTES_MAX);
      this.#ask(this.#waiting.splice(0, count));
    }
  }

  async #ask(group) {
    const timeoutMs = Math.max(...group.map((one) => one.timeoutMs));
    const timers = group.filter((one) => one.timeoutMs < timeoutMs).map(expire);
    this.#calls += 1;
    try {
      const results = await this.#results(group, timeoutMs);
      for (const [at, { case: kind, value }] of results.entries()) {
        if (kind === "revision") group[at].resolve(create(WriteResponseSchema, { revision: value }));
        else group[at].reject(errorOfStatus(value));
      }
    } catch (error) {
      for (const one of group) one.reject(error);
    } finally {
      timers.forEach(clearTimeout);
      this.#calls -= 1;
      if (this.#waiting.length) this.#send();
    }
  }

  async #results(group, timeoutMs) {
    const { write, writeEach } = StorageService.method;
    const [{ request, metadata }] = group.slice(-1);
    if (group.length === 1) {
      const { revision } = await this.#gateway.ask(write, request, metadata, timeoutMs);
      return [{ case: "revision", value: revision }];
    }
    const each = new BinaryWriter();
    for (const waiting of group) {
      each.tag(writeEach.input.field.writes.number, WireType.LengthDelimited).bytes(waiting.request);
    }
    const answer = await this.#gateway.ask(writeEach, each.finish(), metadata, timeoutMs);
    return answer.results.map((one) => one.result);
  }
}

function expire({ reject, timeoutMs }) {
  return setTimeout(() => reject(new Silent(`no answer within ${timeoutMs / 1000} s`)), timeoutMs);
}
