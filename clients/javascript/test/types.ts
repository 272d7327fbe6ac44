// A program that uses the API according to its type declarations. It is compiled, not run.
import { Changed, Client, allOf, decode, encode, label, not, schema } from "edge-gateway-client";
import type { Entry, Reading } from "edge-gateway-client";

const client = new Client(["a:1", "b:1"], { application: "mes", secret: "s", authority: "ca.pem", timeoutMs: 1000 });
const entry: Entry = await client.read("a", { mayBeOld: true });
const revision: number = await client.write("a", "1", {
  ifRevision: entry.revision,
  labels: { line: 3, at: new Date() },
});
const where = allOf(label("line").is(3), not(label("result").beginsWith("pass")));
for await (const match of client.query("a/", where, { sort: ["-@written_at"], minRevision: revision }))
  match.value?.toString();
for await (const change of await client.watch("a/")) change.entry?.labels["line"];
const listing = await client.listAll("a/", { keysOnly: true });
await client.watch("a/", { fromRevision: listing.revision + 1 });
(await client.queryAll("a/", where, { pageSize: 10 })).entries.map((match) => match.key);
const lease = await client.lease(10, { onLost: (error) => console.log(error.field) });
await client.write("here", "", { lease: lease.id, ifRevision: 0n });
const held: boolean = await client.transact([{ key: "a", revision: 0 }], [{ key: "a", value: "1" }, "b"]);
await client.upload("o", "file.png", { keepForMs: 1000 }).catch((error) => error instanceof Changed && error.field);
client.createReadStream("o", { start: 5 }).pipe(process.stdout);
const readings: Reading[] = await client.readTags(["press/force"]);
const packed: Buffer = encode(schema.EntrySchema, decode(schema.EntrySchema, new Uint8Array()));
// @ts-expect-error a condition has a revision or a value
await client.transact([{ key: "a" }], []);
// @ts-expect-error filters are created with `label`
client.query("a/", { line: 3 });
void [held, readings, packed];
