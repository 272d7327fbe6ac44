// Runs the cases with the C library; one line of JSON for each case. See clients/conformance/README.md.
import { createHash, randomUUID } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual, parseArgs } from "node:util";
import { CallError, Client } from "./client.js";
import { stringify } from "./numbers.js";

/** What is not as the case wants it. It may have more than that. */
function difference(found, wanted, place) {
  const isFields = [found, wanted].every((one) => one && typeof one === "object") && place !== "answer.labels";
  const isAlike = isFields && Array.isArray(found) === Array.isArray(wanted);
  if (isAlike && (!Array.isArray(wanted) || wanted.length === found.length)) {
    const faults = Object.entries(wanted).map(([name, one]) => difference(found[name], one, `${place}.${name}`));
    return faults.find(Boolean) ?? "";
  }
  if (isDeepStrictEqual(found, wanted)) return "";
  return `${place}: found ${stringify(found ?? null).slice(0, 200)}, expected ${stringify(wanted).slice(0, 200)}`;
}

const summary = ({ entries, revision }) => ({ count: entries.length, revision });

async function inFolder(use) {
  const folder = await mkdtemp(join(tmpdir(), "conformance-"));
  return use(join(folder, "file")).finally(() => rm(folder, { recursive: true }));
}

/** One case: its keys are under a name of their own, and steps can use what others gave. */
class Case {
  base = `conformance/${randomUUID()}`;
  kept = {};
  sdk = client;

  async run(steps) {
    for (const [at, step] of steps.entries()) {
      const fault = await this.step(this.filled(step));
      if (fault) return `step ${at + 1}, ${step.do}: ${fault}`;
    }
    return "";
  }

  /** With BASE, KEPT and integers in text form replaced. */
  filled(part) {
    if (typeof part === "string")
      return part.startsWith("KEPT ") ? this.kept[part.slice(5)] : part.replaceAll("BASE", this.base);
    if (Array.isArray(part)) return part.map((one) => this.filled(one));
    if (part === null || typeof part !== "object") return part;
    if ("integer" in part) return BigInt(part.integer);
    return Object.fromEntries(
      Object.entries(part).map(([name, one]) => [name, name === "keep" ? one : this.filled(one)]),
    );
  }

  async step({ do: what, with: words = {}, gives, fails, field, keep }) {
    let found;
    try {
      found = await (this[what] ? this[what](words) : this.sdk.call(what, words));
    } catch (error) {
      if (!(error instanceof CallError) || error.status !== fails) return error.stack;
      return field && error.field !== field ? `field: found ${error.field}, expected ${field}` : "";
    }
    if (fails) return `found ${stringify(found ?? null)}, expected it to fail with ${fails}`;
    if (keep) this.kept[keep] = found;
    return gives === undefined ? "" : difference(found, gives, "answer");
  }

  // Steps that are more than one call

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
  list_all = async (words) => summary(await this.sdk.call("list_all", words));
  query_all = async (words) => summary(await this.sdk.call("query_all", words));
  watch_after = ({ prefix, listing }) => this.sdk.call("watch", { prefix, from_revision: listing.revision + 1 });

  async await_lost(words) {
    try {
      while (await this.sdk.call("check_lease", words)) await sleep(20);
    } catch (error) {
      return error.status === "not_found";
    }
  }

  count = async (words) => (await this.sdk.call("list", words)).length;

  write_each = ({ writes }) =>
    Promise.all(
      writes.map((words) =>
        this.sdk.call("write", words).then(
          () => "",
          (error) => error.status,
        ),
      ),
    );

  async fill({ prefix, count }) {
    for (let begin = 0; begin < count; begin += 100) {
      const numbers = Array.from({ length: Math.min(100, count - begin) }, (_, at) => begin + at);
      const writes = numbers.map((one) => ({ key: prefix + String(one).padStart(6, "0"), value: "x" }));
      await this.sdk.call("write_many", { writes });
    }
  }

  /** Count up by compare-and-set; the last number. */
  async add({ key, times }) {
    const unless = (status, value) => (error) => {
      if (error.status !== status) throw error;
      return value;
    };
    for (let done = 0; done < times;) {
      const before = await this.sdk.call("read", { key }).catch(unless("not_found", { value: "0", revision: 0 }));
      const value = String(Number(before.value) + 1);
      const words = { key, value, if_revision: before.revision };
      if ((await this.sdk.call("write", words).catch(unless("changed", 0))) > 0) done += 1;
    }
    return Number((await this.sdk.call("read", { key })).value);
  }

  async next({ watch, count }) {
    const found = [];
    while (found.length < count) {
      const change = await this.sdk.call("next", { watch });
      found.push({ ...change, value: change.entry && change.entry.value });
    }
    return found;
  }

  upload = ({ content: { begin, size }, ...more }) =>
    inFolder(async (path) => {
      const data = Buffer.alloc(Math.ceil(size / 4) * 4);
      for (let at = 0; at < data.length; at += 4) data.writeUInt32BE(begin + at / 4, at);
      await writeFile(path, data.subarray(0, size));
      return this.sdk.call("upload", { path, ...more });
    });

  download = ({ key }) =>
    inFolder(async (path) => {
      await this.sdk.call("download", { key, path });
      const data = await readFile(path);
      return { size: data.length, sha256: createHash("sha256").update(data).digest("hex") };
    });

  open_at = async (words) => (await this.sdk.call("read_at", words)).hex;
  tags = ({ match }) => this.sdk.call("tags", { match: [match] });

  /** The first reading with this value. */
  async await_tag({ tag, value }) {
    const subscription = await this.sdk.call("subscribe", { match: [tag] });
    for (;;) {
      const { readings } = await this.sdk.call("next_update", { subscription });
      const found = readings.find((one) => one.value === value);
      if (found) return found;
    }
  }

  /** Once there are as many good values. */
  async await_history({ tag, count }) {
    for (;;) {
      const begin = new Date(Date.now() - 3_600_000).toISOString();
      const readings = await this.sdk.call("history", { tags: [tag], begin });
      if (readings.filter((one) => one.quality === "good").length >= count) return true;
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
    const fault = await running.run(steps);
    if (running.sdk !== client) running.sdk.close();
    if (fault) process.exitCode = 1;
    console.log(JSON.stringify({ case: name, fault }));
  }
}
client.close();
