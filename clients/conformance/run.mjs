// Runs the cases with the JavaScript SDK; one line of JSON for each case. See README.md.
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
  const found = [];
  for await (const one of items) found.push(one);
  return found;
};

/** Numbers of 4 bytes, the highest byte first, that count up. */
function contentOf({ begin, size }) {
  const data = Buffer.alloc(Math.ceil(size / 4) * 4);
  for (let at = 0; at < data.length; at += 4) data.writeUInt32BE(begin + at / 4, at);
  return data.subarray(0, size);
}

const labelOf = (value) => (value?.integer ? BigInt(value.integer) : value?.time ? new Date(value.time) : value);
const summary = ({ entries, revision }) => ({ count: entries.length, revision });
const textOf = (value) =>
  JSON.stringify(value, (_, part) => (typeof part === "bigint" ? `${part}n` : part))?.slice(0, 200);
const labelsOf = (labels = {}) => Object.fromEntries(Object.entries(labels).map(([name, one]) => [name, labelOf(one)]));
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

function shownLabel(value) {
  if (value instanceof Date) return { time: value.toISOString().replace(".000Z", "Z") };
  return typeof value === "bigint" ? { integer: String(value) } : value;
}

/** As cases have it. */
function shown(found) {
  if (Array.isArray(found)) return found.map(shown);
  if (found === undefined) return null;
  if (found === null || typeof found !== "object" || !found.key) return found;
  if ("entry" in found)
    return { key: found.key, revision: found.revision, value: found.entry?.value.toString() ?? null };
  const labels = Object.entries(found.labels).map(([name, value]) => [name, shownLabel(value)]);
  return {
    ...found,
    value: found.value?.toString() ?? null,
    sha256: found.sha256?.toString("hex"),
    labels: Object.fromEntries(labels),
    is_object: found.isObject,
    content_type: found.contentType,
    created_revision: found.createdRevision,
  };
}

/** What is not as the case wants it. It may have more than that. */
function difference(found, wanted, place) {
  const isFields =
    wanted && found && typeof wanted === "object" && typeof found === "object" && place !== "answer.labels";
  if (
    isFields &&
    Array.isArray(wanted) === Array.isArray(found) &&
    (!Array.isArray(wanted) || wanted.length === found.length)
  ) {
    const faults = Object.entries(wanted).map(([name, one]) => difference(found[name], one, `${place}.${name}`));
    return faults.find(Boolean) ?? "";
  }
  if (isDeepStrictEqual(found, wanted)) return "";
  return `${place}: found ${textOf(found)}, expected ${textOf(wanted)}`;
}

/** One case: its keys are under a name of their own, and steps can use what others gave. */
class Case {
  base = `conformance/${randomUUID()}`;
  kept = {};
  open = [];

  constructor(client) {
    this.sdk = client;
  }

  async run(steps) {
    try {
      for (const [at, step] of steps.entries()) {
        const fault = await this.step(this.filled(step));
        if (fault) return `step ${at + 1}, ${step.do}: ${fault}`;
      }
      return "";
    } finally {
      for (const part of this.open.reverse()) part.close();
    }
  }

  /** With BASE and KEPT replaced. */
  filled(part) {
    if (typeof part === "string")
      return part.startsWith("KEPT ") ? this.kept[part.slice(5)] : part.replaceAll("BASE", this.base);
    if (Array.isArray(part)) return part.map((one) => this.filled(one));
    if (part === null || typeof part !== "object") return part;
    return Object.fromEntries(
      Object.entries(part).map(([name, one]) => [name, name === "keep" ? one : this.filled(one)]),
    );
  }

  async step({ do: what, with: words, gives, fails, field, keep }) {
    let found;
    try {
      found = await this[what](words);
    } catch (error) {
      if (!fails || !(error instanceof ERRORS[fails])) return error.stack;
      return field && error.field !== field ? `field: found ${error.field}, expected ${field}` : "";
    }
    if (fails) return `found ${textOf(shown(found))}, expected it to fail with ${fails}`;
    if (keep) this.kept[keep] = found;
    return gives === undefined ? "" : difference(shown(found), gives, "answer");
  }

  // What steps can do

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
      writes.map((one) =>
        this.write(one).then(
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
      const numbers = Array.from({ length: Math.min(100, count - begin) }, (_, at) => begin + at);
      await this.sdk.writeMany(numbers.map((one) => ({ key: prefix + String(one).padStart(6, "0"), value: "x" })));
    }
  }

  transact({ conditions, then, otherwise }) {
    const operation = (one) => (typeof one === "string" ? one : writeOf(one));
    return this.sdk.transact(conditions, then.map(operation), otherwise.map(operation));
  }

  /** Count up by compare-and-set; the last number. */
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
    const found = [];
    for await (const change of watch) if (found.push(change) === count) break;
    return found;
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

  /** The first reading with this value. */
  async await_tag({ tag, value }) {
    for await (const { readings } of this.sdk.subscribeTags(tag)) {
      const found = readings.find((one) => one.value === value);
      if (found) return found;
    }
  }

  /** Once there are as many good values. */
  async await_history({ tag, count }) {
    for (;;) {
      const readings = await all(this.sdk.history([tag], { begin: new Date(Date.now() - 3_600_000) }));
      if (readings.filter((one) => one.quality === "good").length >= count) return true;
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
    const fault = await new Case(client).run(steps);
    if (fault) process.exitCode = 1;
    console.log(JSON.stringify({ case: name, fault }));
  }
}
client.close();
