// Exact 64-bit integers, and checks for requests that no gateway would accept, made before anything is sent.
import { randomUUID } from "node:crypto";
import { toBinary } from "@bufbuild/protobuf";
import { Invalid } from "./errors.js";

const VALUE_BYTES_MAX = 256 << 10;
const REQUEST_BYTES_MAX = 4 << 20;
const INT64_MIN = -(1n << 63n);
const SAFE_MAX = BigInt(Number.MAX_SAFE_INTEGER);
export const INT64_MAX = (1n << 63n) - 1n;
export const UINT64_MAX = (1n << 64n) - 1n;

const invalid = (field, found, expected) =>
  new Invalid(`${field}: found ${found}, expected ${expected}`, { field, found: String(found), expected });

/** Returns a bigint as a number if that is exact. */
export const exact = (value) => (-SAFE_MAX <= value && value <= SAFE_MAX ? Number(value) : value);

/** Returns a bigint for the schema. Throws `Invalid` for a value that does not fit or may have been rounded. */
export function integerTo(value, field, max = INT64_MAX) {
  if (value === undefined) return undefined;
  if (typeof value === "number" && !Number.isSafeInteger(value)) {
    throw invalid(field, value, "a safe integer or a bigint");
  }
  const integer = BigInt(value);
  if (integer < INT64_MIN || integer > max) throw invalid(field, value, `an integer from ${INT64_MIN} to ${max}`);
  return integer;
}

/** Returns `value`. Throws `Invalid` if it has to be uploaded as an object. */
export function checkedValue(value, field) {
  if (value.length <= VALUE_BYTES_MAX) return value;
  throw invalid(field, `${value.length} bytes`, `at most ${VALUE_BYTES_MAX}: store larger data as an object`);
}

/** Serializes a request. gRPC would report a failure here like a broken connection, and it would be retried. */
export function serialize(method, request) {
  let data;
  try {
    data = toBinary(method.input, request);
  } catch (error) {
    throw new Invalid(`request: ${error.message}`, { field: "request" });
  }
  if (data.length <= REQUEST_BYTES_MAX) return data;
  throw invalid("request", `${data.length} bytes`, `at most ${REQUEST_BYTES_MAX}`);
}

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Like `JSON.parse`, but integers that a number cannot hold become bigints. */
export function parseJson(text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  const mark = randomUUID();
  const marked = text.replace(STRING_OR_NUMBER, (token) => (/^-?\d{16,}$/.test(token) ? `"${mark}${token}"` : token));
  return JSON.parse(marked, (_, value) =>
    typeof value === "string" && value.startsWith(mark) ? exact(BigInt(value.slice(mark.length))) : value,
  );
}

/** Like `JSON.stringify`, but bigints are written as integers. */
export function formatJson(root) {
  const mark = randomUUID();
  const text = JSON.stringify(root, (_, value) => (typeof value === "bigint" ? `${mark}${value}` : value));
  return text?.replace(new RegExp(`"${mark}(-?\\d+)"`, "g"), "$1");
}
