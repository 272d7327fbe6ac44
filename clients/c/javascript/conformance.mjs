// Runs the cases with the C library and prints one line of JSON for each. See clients/conformance/README.md.
import { createHash, randomUUID } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual, parseArgs } from "node:util";
import { CallError, Client } from "./client.js";
import { stringify } from "./numbers.js";

/** Describes the first mismatch between a result and the expected one, or returns "". Extra fields are allowed. */
function difference(actual, expected, path) {
  const isFields = [actual, expected].every((value) => value && typeof value === "object") && path !== "answer.labels";
  const isAlike = isFields && Array.isArray(actual) === Array.isArray(expected);
  if (isAlike && (!Array.isArray(expected) || expected.length === actual.length)) {
    const mismatches = Object.entries(expected).map(([name, value]) =>
      difference(actual[name], value, `${path}.${name}`),
    );
    return mismatches.find(Boolean) ?? "";
  }
  if (isDeepStrictEqual(actual, expected)) return "";
  return `${path}: found ${stringify(actual ?? null).slice(0, 200)}, expected ${stringify(expected).slice(0, 200)}`;
}

const summary = ({ entries, revision }) => ({ count: entries.length, revision });

async function inFolder(use) {
  const folder = await mkdtemp(join(tmpdir(), "conformance-"));
  return use(join(folder, "file")).finally(() => rm(folder, { recursive: true }));
}

/** One run of a case. Its keys have a unique prefix, and steps can use the results of earlier steps. */
class Case {
  base = `conformance/${randomUUID()}`;
  results = {};
  sdk = client;

  async run(steps) {
    for (const [index, step] of steps.entries()) {
      const failure = await this.step(this.substitute(step));
      if (failure) return `step ${index + 1}, ${step.do}: ${failure}`;
    }
    return "";
  }

  /** Returns `part` with BASE, KEPT and integers in text form replaced. */
  substitute(part) {
    if (typeof part === "string")
      return part.startsWith("KEPT ") ? this.results[part.slice(5)] : part.replaceAll("BASE", this.base);
    if (Array.isArray(part)) return part.map((item) => this.substitute(item));
    if (part === null || typeof part !== "object") return part;
    if ("integer" in part) return BigInt(part.integer);
    return Object.fromEntries(
      Object.entries(part).map(([name, value]) => [name, name === "keep" ? value : this.substitute(value)]),
    );
  }

  async step({ do: operation, with: args = {}, gives, fails, field, keep }) {
    let result;
    try {
      result = await (this[operation] ? this[operation](args) : this.sdk.call(operation, args));
    } catch (error) {
      if (!(error instanceof CallError) || error.status !== fails) return error.stack;
      return field && error.field !== field ? `field: found ${error.field}, expected ${field}` : "";
    }
    if (fails) return `found ${stringify(result ?? null)}, expected it to fail with ${fails}`;
    if (keep) this.results[keep] = result;
    return gives === undefined ? "" : difference(result, gives, "answer");
  }

  // Steps that do not map directly to one call

  async get_in({ secret }) {
    const other = new Client(library, { ...options, secret });
    await other.call("read", { key: "any" }).finally(() => other.close());
  }

  client({ timeout_s, gateways }) {
    this.sdk = new Client(library, { ...options, timeout_s, addresses: addresses.slice(0, gateways) });
  }

  async fault(request) {
    console.log(JSON.stringify({ request }));
    const lines = createInterface({ input: process.stdin });
    await lines[Symbol.asyncIterator]().next();
    lines.close();
  }

  sleep = ({ seconds }) => sleep(seconds * 1000);
  lease = ({ seconds }) => this.sdk.call("lease", { seconds });
  write_large = ({ key, size }) => this.sdk.call("write", { key, value: "x".repeat(size) });
  list_all = async (args) => summary(await this.sdk.call("list_all", args));
  query_all = async (args) => summary(await this.sdk.call("query_all", args));
  watch_after = ({ prefix, listing }) => this.sdk.call("watch", { prefix, from_revision: listing.revision + 1 });

  async await_lost(args) {
    try {
      while (await this.sdk.call("check_lease", args)) await sleep(20);
    } catch (error) {
      return error.status === "not_found";
    }
  }

  count = async (args) => (await this.sdk.call("list", args)).length;

  write_each = ({ writes }) =>
    Promise.all(
      writes.map((args) =>
        this.sdk.call("write", args).then(
          () => "",
          (error) => error.status,
        ),
      ),
    );

  async fill({ prefix, count }) {
    for (let begin = 0; begin < count; begin += 100) {
      const numbers = Array.from({ length: Math.min(100, count - begin) }, (_, index) => begin + index);
      const writes = numbers.map((number) => ({ key: prefix + String(number).padStart(6, "0"), value: "x" }));
      await this.sdk.call("write_many", { writes });
    }
  }

  /** Increments a number by compare-and-set and returns its final value. */
  async add({ key, times }) {
    const unless = (status, value) => (error) => {
      if (error.status !== status) throw error;
      return value;
    };
    for (let done = 0; done < times;) {
      const before = await this.sdk.call("read", { key }).catch(unless("not_found", { value: "0", revision: 0 }));
      const value = String(Number(before.value) + 1);
      const args = { key, value, if_revision: before.revision };
      if ((await this.sdk.call("write", args).catch(unless("changed", 0))) > 0) done += 1;
    }
    return Number((await this.sdk.call("read", { key })).value);
  }

  async next({ watch, count }) {
    const changes = [];
    while (changes.length < count) {
      const change = await this.sdk.call("next", { watch });
      changes.push({ ...change, value: change.entry && change.entry.value });
    }
    return changes;
  }

  upload = ({ content: { begin, size }, ...more }) =>
    inFolder(async (path) => {
      const data = Buffer.alloc(Math.ceil(size / 4) * 4);
      for (let offset = 0; offset < data.length; offset += 4) data.writeUInt32BE(begin + offset / 4, offset);
      await writeFile(path, data.subarray(0, size));
      return this.sdk.call("upload", { path, ...more });
    });

  download = ({ key }) =>
    inFolder(async (path) => {
      await this.sdk.call("download", { key, path });
      const data = await readFile(path);
      return { size: data.length, sha256: createHash("sha256").update(data).digest("hex") };
    });

  open_at = async (args) => (await this.sdk.call("read_at", args)).hex;
  tags = ({ match }) => this.sdk.call("tags", { match: [match] });

  /** Waits for the first reading with this value and returns it. */
  async await_tag({ tag, value }) {
    const subscription = await this.sdk.call("subscribe", { match: [tag] });
    for (;;) {
      const { readings } = await this.sdk.call("next_update", { subscription });
      const match = readings.find((reading) => reading.value === value);
      if (match) return match;
    }
  }

  /** Waits until the history has `count` good values. */
  async await_history({ tag, count }) {
    for (;;) {
      const begin = new Date(Date.now() - 3_600_000).toISOString();
      const readings = await this.sdk.call("history", { tags: [tag], begin });
      if (readings.filter((reading) => reading.quality === "good").length >= count) return true;
      await sleep(200);
    }
  }
}

const text = { type: "string" };
const names = { library: text, list: text, application: text, secret: text, authority: text };
const { values, positionals: addresses } = parseArgs({
  allowPositionals: true,
  options: { ...names, rounds: { ...text, default: "1" } },
});
const { library, list, rounds, ...more } = values;
const options = { addresses, ...more };
const client = new Client(library, options);
const { cases } = JSON.parse(await readFile(list, "utf8"));
for (let round = 0; round < Number(rounds); round++) {
  for (const { name, steps } of cases) {
    const running = new Case();
    const failure = await running.run(steps);
    if (running.sdk !== client) running.sdk.close();
    if (failure) process.exitCode = 1;
    console.log(JSON.stringify({ case: name, fault: failure }));
  }
}
client.close();
