// Checks input that @msgpack/msgpack alone would accept or alter, or that would make it run out of memory.
import assert from "node:assert/strict";
import { create } from "@bufbuild/protobuf";
import { decode, encode, schema } from "../lib/index.js";

const kind = schema.StorageAddressSchema;
for (const [hex, name, message] of [
  ["8101c1", "RangeError", /0xc1 at 2/],
  ["8080", "RangeError", /1 bytes after the message/],
  ["8101d9056162", "RangeError", /bytes at the end/],
  ["dcffff".repeat(30000), "RangeError", /more than 64/],
  ["8101a1ff", "TypeError", /utf-8/],
  ["8102cb3ff0000000000000", "TypeError", /revision: found a number with a fraction/],
])
  assert.throws(() => decode(kind, Buffer.from(hex, "hex")), { name, message });

// Unknown fields are skipped, even a malformed timestamp and the key __proto__.
assert.equal(decode(kind, Buffer.from("834dd4ff00a95f5f70726f746f5f5f0001a161", "hex")).key, "a");
assert.equal(decode(kind, encode(kind, create(kind, { key: "\ud800" }))).key, "\ufffd");
assert.throws(() => encode(kind, create(kind, { revision: 1n << 64n })), RangeError);
