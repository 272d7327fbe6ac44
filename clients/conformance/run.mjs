// Runs the cases with the JavaScript SDK and prints one line of JSON for each. See README.md.
import { createHash, randomUUID } from "node:crypto";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual, parseArgs } from "node:util";
import * as eg from "../javascript/lib/index.js";

const ERRORS = {
  ...{ not_found: eg.NotFound, changed: eg.Changed, denied: eg.Denied, full: eg.Full },
  ...{ invalid: eg.Invalid, unavailable: eg.Unavailable, unknown: eg.Unknown, compacted: eg.Compacted },
};
const all = async (items) => {
  const collected = [];
  for await (const item of items) collected.push(item);
  return collected;
};

/** Returns 4-byte big-endian numbers that count up from `begin`, truncated to `size` bytes. */
function contentOf({ begin, size }) {
  const data = Buffer.alloc(Math.ceil(size / 4) * 4);
  for (let offset = 0; offset < data.length; offset += 4) data.writeUInt32BE(begin + offset / 4, offset);
  return data.subarray(0, size);
}

const labelOf = (value) => (value?.integer ? BigInt(value.integer) : value?.time ? new Date(value.time) : value);
const summary = ({ entries, revision }) => ({ count: entries.length, revision });
const textOf = (value) =>
  JSON.stringify(value, (_, part) => (typeof part === "bigint" ? `${part}n` : part))?.slice(0, 200);
const labelsOf = (labels = {}) =>
  Object.fromEntries(Object.entries(labels).map(([name, value]) => [name, labelOf(value)]));
const writeOf = ({ labels, content_type, if_revision, ...more }) => ({
  ...more,
  labels: labelsOf(labels),
  contentType: content_type,
  ifRevision: if_revision,
});

function filterOf(where) {
  if (where.not) return eg.not(filterOf(where.not));
  if (where.all) return eg.allOf(...where.all.map(filterOf));
  if (where.any) return eg.anyOf(...where.any.map(filterOf));
  const names = {
    "=": "is",
    "<": "below",
    "<=": "atMost",
    ">": "above",
    ">=": "atLeast",
    prefix: "beginsWith",
    exists: "exists",
  };
  return eg.label(where.label)[names[where.is]](labelOf(where.value));
}

function normalizeLabel(value) {
  if (value instanceof Date) return { time: value.toISOString().replace(".000Z", "Z") };
  return typeof value === "bigint" ? { integer: String(value) } : value;
}

/** Converts a result of the SDK to the format that the cases use. */
function normalize(result) {
  if (Array.isArray(result)) return result.map(normalize);
  if (result === undefined) return null;
  if (result === null || typeof result !== "object" || !result.key) return result;
  if ("entry" in result)
    return { key: result.key, revision: result.revision, value: result.entry?.value.toString() ?? null };
  const labels = Object.entries(result.labels).map(([name, value]) => [name, normalizeLabel(value)]);
  return {
    ...result,
    value: result.value?.toString() ?? null,
    sha256: result.sha256?.toString("hex"),
    labels: Object.fromEntries(labels),
    is_object: result.isObject,
    content_type: result.contentType,
    created_revision: result.createdRevision,
  };
}

/** Describes the first mismatch between a result and the expected one, or returns "". Extra fields are allowed. */
function difference(actual, expected, path) {
  const isFields =
    expected && actual && typeof expected === "object" && typeof actual === "object" && path !== "answer.labels";
  if (
    isFields &&
    Array.isArray(expected) === Array.isArray(actual) &&
    (!Array.isArray(expected) || expected.length === actual.length)
  ) {
    const mismatches = Object.entries(expected).map(([name, value]) =>
      difference(actual[name], value, `${path}.${name}`),
    );
    return mismatches.find(Boolean) ?? "";
  }
  if (isDeepStrictEqual(actual, expected)) return "";
  return `${path}: found ${textOf(actual)}, expected ${textOf(expected)}`;
}

/** One run of a case. Its keys have a unique prefix, and steps can use the results of earlier steps. */
class Case {
  base = `conformance/${randomUUID()}`;
  results = {};
  open = [];

  constructor(client) {
    this.sdk = client;
  }

  async run(steps) {
    try {
      for (const [index, step] of steps.entries()) {
        const failure = await this.step(this.substitute(step));
        if (failure) return `step ${index + 1}, ${step.do}: ${failure}`;
      }
      return "";
    } finally {
      for (const part of this.open.reverse()) part.close();
    }
  }

  /** Returns `part` with BASE and KEPT replaced. */
  substitute(part) {
    if (typeof part === "string")
      return part.startsWith("KEPT ") ? this.results[part.slice(5)] : part.replaceAll("BASE", this.base);
    if (Array.isArray(part)) return part.map((item) => this.substitute(item));
    if (part === null || typeof part !== "object") return part;
    return Object.fromEntries(
      Object.entries(part).map(([name, value]) => [name, name === "keep" ? value : this.substitute(value)]),
    );
  }

  async step({ do: operation, with: args, gives, fails, field, keep }) {
    let result;
    try {
      result = await this[operation](args);
    } catch (error) {
      if (!fails || !(error instanceof ERRORS[fails])) return error.stack;
      return field && error.field !== field ? `field: found ${error.field}, expected ${field}` : "";
    }
    if (fails) return `found ${textOf(normalize(result))}, expected it to fail with ${fails}`;
    if (keep) this.results[keep] = result;
    return gives === undefined ? "" : difference(normalize(result), gives, "answer");
  }

  // The operations that a step can name in `do`

  client({ timeout_s, gateways: count }) {
    this.sdk = new eg.Client(gateways.slice(0, count), { ...options, timeoutMs: timeout_s * 1000 });
    this.open.push(this.sdk);
  }

  async fault(request) {
    const lines = createInterface({ input: process.stdin });
    console.log(JSON.stringify({ request }));
    await lines[Symbol.asyncIterator]().next();
    lines.close();
  }

  sleep = ({ seconds }) => sleep(seconds * 1000);

  async get_in({ secret }) {
    const other = new eg.Client(gateways, { ...options, secret });
    await other.read("any").finally(() => other.close());
  }

  read = ({ key, may_be_old }) => this.sdk.read(key, { mayBeOld: may_be_old });
  read_many = ({ keys }) => this.sdk.readMany(keys);
  list = ({ prefix, keys_only }) => all(this.sdk.list(prefix, { keysOnly: keys_only }));
  count = async ({ prefix }) => (await all(this.sdk.list(prefix))).length;
  query = ({ prefix, where, min_revision, sort, page_size }) =>
    all(this.sdk.query(prefix, filterOf(where), { sort, minRevision: min_revision, pageSize: page_size }));
  list_all = async ({ prefix }) => summary(await this.sdk.listAll(prefix));
  query_all = async ({ prefix, where, min_revision, page_size }) =>
    summary(await this.sdk.queryAll(prefix, filterOf(where), { minRevision: min_revision, pageSize: page_size }));
  write_large = ({ key, size }) => this.sdk.write(key, Buffer.alloc(size));
  write = ({ key, value, ...more }) => this.sdk.write(key, value, writeOf(more));
  write_many = ({ writes }) => this.sdk.writeMany(writes.map(writeOf));
  write_each = ({ writes }) =>
    Promise.all(
      writes.map((write) =>
        this.write(write).then(
          () => "",
          (error) => Object.keys(ERRORS).find((name) => error instanceof ERRORS[name]),
        ),
      ),
    );
  delete = ({ key, if_revision }) => this.sdk.delete(key, { ifRevision: if_revision });
  delete_many = ({ keys }) => this.sdk.deleteMany(keys);
  versions = ({ key }) => this.sdk.versions(key);

  async fill({ prefix, count }) {
    for (let begin = 0; begin < count; begin += 100) {
      const numbers = Array.from({ length: Math.min(100, count - begin) }, (_, index) => begin + index);
      await this.sdk.writeMany(
        numbers.map((number) => ({ key: prefix + String(number).padStart(6, "0"), value: "x" })),
      );
    }
  }

  transact({ conditions, then, otherwise }) {
    const operation = (item) => (typeof item === "string" ? item : writeOf(item));
    return this.sdk.transact(conditions, then.map(operation), otherwise.map(operation));
  }

  /** Increments a number by compare-and-set and returns its final value. */
  async add({ key, times }) {
    for (let done = 0; done < times;) {
      const before = await this.sdk.read(key).catch((error) => {
        if (error instanceof eg.NotFound) return { value: "0", revision: 0 };
        throw error;
      });
      try {
        await this.sdk.write(key, String(Number(before.value) + 1), { ifRevision: before.revision });
        done += 1;
      } catch (error) {
        if (!(error instanceof eg.Changed)) throw error;
      }
    }
    return Number((await this.sdk.read(key)).value);
  }

  async watch({ prefix, from_revision }) {
    const watch = await this.sdk.watch(prefix, { fromRevision: from_revision });
    this.open.push(watch);
    return watch;
  }

  watch_after = ({ prefix, listing }) => this.watch({ prefix, from_revision: listing.revision + 1 });

  async next({ watch, count }) {
    const changes = [];
    for await (const change of watch) if (changes.push(change) === count) break;
    return changes;
  }

  async lease({ seconds, notify }) {
    let onLost;
    if (notify) this.lost = new Promise((resolve) => (onLost = () => resolve(true)));
    this.leased = await this.sdk.lease(seconds, { onLost });
    return this.leased.id;
  }

  check_lease() {
    this.leased.check();
    return true;
  }

  async await_lost() {
    const waiting = new AbortController(); // a lease alone does not keep the process alive
    return Promise.race([this.lost, sleep(60_000, false, waiting)]).finally(() => waiting.abort());
  }

  end_lease = () => this.leased.end();

  read_tags = ({ tags }) => this.sdk.readTags(tags);
  command = ({ tag, value }) => this.sdk.command(tag, value);
  tags = async ({ match }) =>
    (await all(this.sdk.tags(match))).map(({ isWritable, ...tag }) => ({ ...tag, is_writable: isWritable }));

  /** Waits for the first reading with this value and returns it. */
  async await_tag({ tag, value }) {
    for await (const { readings } of this.sdk.subscribeTags(tag)) {
      const match = readings.find((reading) => reading.value === value);
      if (match) return match;
    }
  }

  /** Waits until the history has `count` good values. */
  async await_history({ tag, count }) {
    for (;;) {
      const readings = await all(this.sdk.history([tag], { begin: new Date(Date.now() - 3_600_000) }));
      if (readings.filter((reading) => reading.quality === "good").length >= count) return true;
      await sleep(200);
    }
  }

  upload = ({ key, content, ...more }) => this.sdk.upload(key, contentOf(content), writeOf(more));

  async download({ key }) {
    const folder = await mkdtemp(join(tmpdir(), "conformance-"));
    try {
      await this.sdk.download(key, join(folder, "file"));
      const data = await readFile(join(folder, "file"));
      return { size: data.length, sha256: createHash("sha256").update(data).digest("hex") };
    } finally {
      await rm(folder, { recursive: true });
    }
  }

  open_at = async ({ key, offset, size }) =>
    Buffer.concat(await all(this.sdk.createReadStream(key, { start: offset, end: offset + size - 1 }))).toString(
      "hex",
    );
}

const text = { type: "string" };
const { values: options, positionals: gateways } = parseArgs({
  allowPositionals: true,
  options: {
    application: text,
    secret: text,
    authority: text,
    rounds: { ...text, default: "1" },
    list: { ...text, default: "cases.json" },
  },
});
const { cases } = JSON.parse(await readFile(new URL(options.list, import.meta.url), "utf8"));
const client = new eg.Client(gateways, options);
for (let round = 0; round < Number(options.rounds); round++) {
  for (const { name, steps } of cases) {
    const failure = await new Case(client).run(steps);
    if (failure) process.exitCode = 1;
    console.log(JSON.stringify({ case: name, fault: failure }));
  }
}
client.close();
