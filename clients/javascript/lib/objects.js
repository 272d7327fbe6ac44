// Objects: contents of any size, sent and read in pieces that go on after a cut.
import { createHash, randomUUID } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, rename, rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { create } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Attempts } from "./attempts.js";
import { entryOf, labelsTo } from "./entries.js";
import { EdgeGatewayError, Silent, Unknown, errorOf } from "./errors.js";
import { messagesOf, seconds } from "./gateways.js";
import { DownloadRequestSchema, ObjectService, PutChunksRequestSchema } from "./generated/object_service_pb.js";
import { StorageService } from "./generated/storage_service_pb.js";
import { integerTo, serialize } from "./limits.js";
import { after } from "./timers.js";

const CHUNK_BYTES = 1 << 20;
const KEY_BYTES_MAX = 1024;
const SILENCE_MS = 15_000; // for the entry, with which a download starts
const COMMIT_BYTES_PER_MS = 20_000; // a gateway may have to read all of it once more

export async function upload(calls, key, source, options) {
  const labels = labelsTo(options.labels, "labels");
  const ifRevision = integerTo(options.ifRevision, "if_revision");
  if (new Attempts(calls.gateways, calls.timeoutMs).needsProbe) {
    await calls.read(StorageService.method.readMany, {}); // a small call leaves a frozen gateway
  }
  const whole = createHash("sha256");
  const chunks = [];
  const sender = new ChunkSender(calls, key);
  try {
    for await (const chunk of chunksOf(source)) {
      whole.update(chunk);
      chunks.push(await sender.send(chunk));
    }
  } finally {
    sender.close();
  }
  const duration = (ms) => (ms === undefined ? undefined : durationFromMs(ms));
  const workMs = chunks.reduce((sum, { size }) => sum + size, 0) / COMMIT_BYTES_PER_MS;
  const fields = {
    key,
    chunks,
    sha256: whole.digest(),
    contentType: options.contentType,
    labels,
    ifRevision,
    keepFor: duration(options.keepForMs),
    lockFor: duration(options.lockForMs),
  };
  return entryOf((await calls.change(ObjectService.method.commit, fields, { workMs })).entry);
}

/** Sends one chunk after the other. After a cut, only the one without a receipt goes again. */
class ChunkSender {
  #attempts;
  #call;
  #key;
  #receipts;

  constructor(calls, key) {
    this.#key = Buffer.from(String(key));
    this.#attempts = new Attempts(calls.gateways, calls.timeoutMs);
  }

  async send(data) {
    this.#attempts.succeeded({ isSlow: true }); // however long the source took
    for (;;) {
      if (!this.#call) {
        const [gateway, metadata] = await this.#attempts.begin();
        // With the key, a site that may not store it refuses the first chunk. The commit refuses a longer one.
        const headers = metadata.clone();
        if (this.#key.length <= KEY_BYTES_MAX) headers.set("object-key-bin", this.#key);
        this.#call = gateway.stream(ObjectService.method.putChunks, headers);
        this.#receipts = this.#call[Symbol.asyncIterator]();
      }
      try {
        return await this.#exchange(data);
      } catch (error) {
        this.close();
        await this.#attempts.failed(errorOf(error));
      }
    }
  }

  async #exchange(data) {
    const silenceMs = this.#attempts.transferMs();
    const late = new Silent(`a chunk was not confirmed within ${seconds(silenceMs)} s`);
    const timer = after(silenceMs, () => this.#call.destroy(late));
    try {
      this.#call.write(serialize(ObjectService.method.putChunks, create(PutChunksRequestSchema, { data })));
      const answer = await this.#receipts.next();
      if (answer.done) throw new Unknown("the gateway ended the upload");
      return answer.value.receipt;
    } finally {
      clearTimeout(timer);
    }
  }

  close() {
    this.#call?.cancel();
    this.#call = undefined;
  }
}

/** 1 MiB each, and what is left. */
async function* chunksOf(source) {
  const parts = typeof source === "string" || source instanceof URL ? createReadStream(source) : source;
  let held = [];
  let size = 0;
  for await (let part of parts instanceof Uint8Array ? [parts] : parts) {
    if (!(part instanceof Uint8Array)) throw new TypeError(`found a part of type ${typeof part}, expected bytes`);
    while (size + part.length >= CHUNK_BYTES) {
      yield Buffer.concat([...held, part.subarray(0, CHUNK_BYTES - size)]);
      part = part.subarray(CHUNK_BYTES - size);
      held = [];
      size = 0;
    }
    held.push(part);
    size += part.length;
  }
  if (size) yield Buffer.concat(held);
}

/** The entry, then bytes in order. After a cut it goes on with the same version. */
export async function* contents(calls, key, { revision, offset = 0, length } = {}) {
  const address = { key, revision: integerTo(revision, "address.revision") };
  const request = create(DownloadRequestSchema, {
    address,
    offset: integerTo(offset, "offset"),
    length: integerTo(length, "length"),
  });
  const attempts = new Attempts(calls.gateways, calls.timeoutMs);
  let isTold = false;
  const nextTimeoutMs = () => (isTold ? attempts.transferMs() : attempts.patienceMs(SILENCE_MS));
  for (;;) {
    const [gateway, metadata] = await attempts.begin();
    try {
      const call = gateway.stream(ObjectService.method.download, metadata, request);
      for await (const { part } of messagesOf(call, gateway.address, nextTimeoutMs)) {
        if (part.case === "data") {
          request.offset += BigInt(part.value.length);
          if (length !== undefined) request.length -= BigInt(part.value.length);
          yield part.value;
        } else if (isTold) {
          continue; // every retry starts with the entry, which is no progress
        } else {
          isTold = true;
          request.address.revision = part.value.address.revision;
          yield entryOf(part.value);
        }
        attempts.succeeded({ isSlow: true }); // after the yield: the caller's time does not count
      }
      return;
    } catch (error) {
      await attempts.failed(error);
    }
  }
}

/** Bytes alone, for a stream. `end`: the last byte, as in `fs.createReadStream`. */
export async function* bytesOf(calls, key, { start = 0, end, revision }) {
  const length = end === undefined ? undefined : BigInt(end) - BigInt(start) + 1n;
  const parts = contents(calls, key, { revision, offset: start, length });
  await parts.next(); // the entry
  yield* parts;
}

/** Into a file, which is there as a whole at the end. */
export async function download(calls, key, target, { revision } = {}) {
  const partial = join(dirname(target), `.${basename(target)}.${randomUUID()}.part`);
  const whole = createHash("sha256");
  const file = await open(partial, "wx");
  try {
    const parts = contents(calls, key, { revision });
    const entry = (await parts.next()).value;
    for await (const part of parts) {
      whole.update(part);
      await file.writeFile(part);
    }
    await file.close();
    const found = whole.digest();
    if (entry.sha256 && !found.equals(entry.sha256)) {
      const expected = entry.sha256.toString("hex");
      throw new EdgeGatewayError(`${key} came damaged: found SHA-256 ${found.toString("hex")}, expected ${expected}`);
    }
    await rename(partial, target);
    return entry;
  } finally {
    await file.close();
    await rm(partial, { force: true });
  }
}
