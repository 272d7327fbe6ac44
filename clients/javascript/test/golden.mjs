// Decodes and encodes the messages in proto/golden. Prints the name of each, with an error if the SDK disagrees.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { equals, fromBinary, fromJson } from "@bufbuild/protobuf";
import { decode as plainDecode } from "@msgpack/msgpack";
import { decode, encode, schema } from "../lib/index.js";

const file = new URL("../../../proto/golden/messages.json", import.meta.url);
for (const golden of JSON.parse(await readFile(file, "utf8"))) {
  const kind = schema[`${golden.type.split(".").at(-1)}Schema`];
  const data = Buffer.from(golden.message_pack, "hex");
  const message = fromJson(kind, golden.json);
  try {
    assert(equals(kind, fromBinary(kind, Buffer.from(golden.protobuf, "hex")), message));
    assert(equals(kind, decode(kind, data), message));
    assert.equal(encode(kind, message).toString("hex"), golden.message_pack);
    if (golden.also) assert(equals(kind, decode(kind, Buffer.from(golden.also, "hex")), message));
    plainDecode(data); // a library without the schema must be able to decode it too
    console.log(JSON.stringify({ name: golden.name, fault: "" }));
  } catch (error) {
    console.log(JSON.stringify({ name: golden.name, fault: error.stack }));
  }
}
