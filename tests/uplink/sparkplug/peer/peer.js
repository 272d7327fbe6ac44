// Encodes and decodes payloads with a third-party stack. For each input line, a JSON request, it prints a JSON response.
//   {"op": "decode", "hex"}     the payload as decoded by sparkplug-payload
//   {"op": "raw", "hex"}        the fields as decoded with the official schema alone
//   {"op": "encode", "payload"} the bytes as encoded by sparkplug-payload, in hex
//   {"op": "write", "message"}  the bytes as encoded with the official schema, in hex
"use strict";
const readline = require("readline");
const { decodePayload, encodePayload } = require("sparkplug-payload/lib/sparkplugbpayload.js");
const { Payload } = require("sparkplug-payload/lib/sparkplugPayloadProto.js").org.eclipse.tahu.protobuf;

const jsonReplacer = (key, value) => {
  if (value && value.type === "Buffer") return { hex: Buffer.from(value.data).toString("hex") };
  if (value instanceof Uint8Array) return { hex: Buffer.from(value).toString("hex") };
  if (value && typeof value === "object" && typeof value.toNumber === "function") return value.toString();
  if (value && typeof value === "object" && "low" in value && "high" in value && "unsigned" in value)
    return ((BigInt(value.high) << 32n) + BigInt(value.low >>> 0)).toString();
  if (typeof value === "number" && !Number.isFinite(value)) return String(value);
  return value;
};

const operations = {
  decode: ({ hex }) => decodePayload(Buffer.from(hex, "hex")),
  raw: ({ hex }) => Payload.toObject(Payload.decode(Buffer.from(hex, "hex")), { longs: String, bytes: Array }),
  encode: ({ payload }) => Buffer.from(encodePayload(payload)).toString("hex"),
  write: ({ message }) => Buffer.from(Payload.encode(Payload.fromObject(message)).finish()).toString("hex"),
};

readline.createInterface({ input: process.stdin }).on("line", (line) => {
  let response;
  try {
    const request = JSON.parse(line);
    response = { ok: operations[request.op](request) };
  } catch (error) {
    response = { error: String(error) };
  }
  process.stdout.write(JSON.stringify(response, jsonReplacer) + "\n");
});
