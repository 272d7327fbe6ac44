// The client.
import { randomUUID } from "node:crypto";
import { Readable } from "node:stream";
import { create } from "@bufbuild/protobuf";
import { durationFromMs, timestampFromDate } from "@bufbuild/protobuf/wkt";
import { Attempts } from "./attempts.js";
import { Calls } from "./calls.js";
import { conditionTo, entryOf, operationsTo, writeTo } from "./entries.js";
import { Invalid, Silent, Unavailable } from "./errors.js";
import { Gateways, messagesOf } from "./gateways.js";
import { GatewayService } from "./generated/gateway_service_pb.js";
import { ObjectService } from "./generated/object_service_pb.js";
import { StorageService } from "./generated/storage_service_pb.js";
import { Lease } from "./leases.js";
import { exact, integerTo } from "./limits.js";
import { bytesOf, download, upload } from "./objects.js";
import { entriesOf, freshness, listOf, listing, queryOf } from "./pages.js";
import { readingOf, tagOf, valueTo } from "./tags.js";
import { Watch } from "./watches.js";

const { method: storage } = StorageService;
const { method: gateway } = GatewayService;

/** The methods are documented in index.d.ts. */
export class Client {
  #gateways;
  #calls;

  constructor(addresses, { timeoutMs = 30_000, ...options } = {}) {
    this.#gateways = new Gateways([addresses].flat(), options);
    this.#calls = new Calls(this.#gateways, timeoutMs);
  }

  close() {
    this.#gateways.close();
  }

  // Reading

  async read(key, options = {}) {
    return entryOf((await this.#calls.read(storage.read, { key, freshness: freshness(options) })).entry);
  }

  async readMany(keys, options = {}) {
    const names = [...keys];
    try {
      const { entries } = await this.#calls.read(storage.readMany, { keys: names, freshness: freshness(options) });
      return entries.map((entry) => (entry.address.revision === undefined ? undefined : entryOf(entry)));
    } catch (error) {
      const half = names.length >> 1;
      const isTooLarge = error.field === "keys" && error.expected === "fewer keys in one call";
      if (!(error instanceof Invalid && isTooLarge && half)) throw error;
      const first = await this.readMany(names.slice(0, half), options);
      return first.concat(await this.readMany(names.slice(half), options));
    }
  }

  list(prefix, options) {
    return entriesOf(this.#calls, listOf(prefix, options));
  }

  query(prefix, where, options) {
    return entriesOf(this.#calls, queryOf(prefix, where, options));
  }

  async listAll(prefix, options) {
    return listing(this.#calls, listOf(prefix, options));
  }

  async queryAll(prefix, where, options) {
    return listing(this.#calls, queryOf(prefix, where, options));
  }

  watch(prefixes = "", { fromRevision } = {}) {
    return Watch.open(this.#calls, [prefixes].flat(), fromRevision);
  }

  // Writing

  async write(key, value, options = {}) {
    const write = writeTo({ ...options, key, value }, "write");
    return exact((await this.#calls.change(storage.write, { write })).revision);
  }

  async writeMany(writes) {
    const fields = { writes: [...writes].map((write, index) => writeTo(write, `writes[${index}]`)) };
    return exact((await this.#calls.change(storage.writeMany, fields)).revision);
  }

  async delete(key, { ifRevision } = {}) {
    const fields = { key, ifRevision: integerTo(ifRevision, "if_revision") };
    return (await this.#calls.change(storage.delete, fields)).wasThere ?? false;
  }

  async deleteMany(keys) {
    return Number((await this.#calls.change(storage.deleteMany, { keys: [...keys] })).count ?? 0n);
  }

  async transact(conditions, then, otherwise = []) {
    const fields = {
      conditions: conditions.map(conditionTo),
      then: operationsTo(then, "then"),
      otherwise: operationsTo(otherwise, "otherwise"),
    };
    return (await this.#calls.change(storage.transact, fields)).held ?? false;
  }

  lease(seconds, { onLost } = {}) {
    return Lease.open(this.#calls, seconds, onLost);
  }

  // Objects

  upload(key, source, options = {}) {
    return upload(this.#calls, key, source, options);
  }

  download(key, target, options = {}) {
    return download(this.#calls, key, target, options);
  }

  createReadStream(key, options = {}) {
    return Readable.from(bytesOf(this.#calls, key, options), { objectMode: false });
  }

  async versions(key) {
    return (await this.#calls.read(ObjectService.method.listVersions, { key })).entries.map(entryOf);
  }

  // Tags of the gateway

  async *tags(match = []) {
    let pageToken;
    do {
      const page = await this.#calls.read(gateway.listTags, { match: [match].flat(), pageToken });
      yield* page.tags.map(tagOf);
      pageToken = page.nextPageToken;
    } while (pageToken);
  }

  async readTags(tags) {
    return (await this.#calls.read(gateway.readTags, { tags: [...tags] })).readings.map(readingOf);
  }

  async *subscribeTags(match = []) {
    const messages = this.#stream(gateway.subscribeTags, { match: [match].flat() }, { mayIdle: true });
    for await (const { readings, isLive } of messages) {
      yield { readings: readings.map(readingOf), isLive: isLive ?? false };
    }
  }

  async *history(tags, { begin, end, everyMs, aggregate }) {
    const messages = this.#stream(gateway.readHistory, {
      tags: [...tags],
      from: timestampFromDate(begin),
      to: end && timestampFromDate(end),
      every: everyMs === undefined ? undefined : durationFromMs(everyMs),
      aggregate,
    });
    for await (const { readings } of messages) yield* readings.map(readingOf);
  }

  /** Yields the messages of a streaming call. If `mayIdle` is true, the timeout applies only to the first message. */
  async *#stream(method, fields, { mayIdle = false } = {}) {
    const attempts = new Attempts(this.#gateways, this.#calls.timeoutMs);
    const [target, metadata] = await attempts.begin();
    const call = target.stream(method, metadata, create(method.input, fields));
    let waitMs = attempts.leftMs;
    try {
      for await (const message of messagesOf(call, target.address, () => waitMs)) {
        yield message;
        waitMs = mayIdle ? Infinity : this.#calls.timeoutMs;
      }
    } catch (error) {
      throw error instanceof Silent ? new Unavailable(error.message) : error;
    }
  }

  async command(tag, value, { withinMs = 10_000 } = {}) {
    const fields = { tag, value: valueTo(value), id: randomUUID(), within: durationFromMs(withinMs) };
    const { id, state, reason = "" } = await this.#calls.command(gateway.command, fields, withinMs);
    return { id, state, reason };
  }
}
