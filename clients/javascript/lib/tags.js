// Converts a gateway's tags, readings and values to and from protobuf messages.
import { timestampDate } from "@bufbuild/protobuf/wkt";
import { INT64_MAX, UINT64_MAX, exact, formatJson, integerTo, parseJson } from "./limits.js";

export const tagOf = ({ tag, unit = "", description = "", type = "", isWritable = false }) => ({
  name: tag,
  unit,
  description,
  type,
  isWritable,
});

export const readingOf = ({ tag, value, quality = "", time }) => ({
  tag,
  value: value && valueOf(value.kind),
  quality,
  isGood: quality.split("/")[0] === "good",
  time: time && timestampDate(time),
});

function valueOf({ case: kind, value }) {
  if (kind === "json") return parseJson(value);
  return typeof value === "bigint" ? exact(value) : value;
}

export function valueTo(value) {
  const kind = (name, content = value) => ({ kind: { case: name, value: content } });
  if (typeof value === "boolean") return kind("truth");
  if (typeof value === "string") return kind("text");
  if (value instanceof Uint8Array) return kind("data");
  if (Number.isSafeInteger(value)) return kind("integer", BigInt(value));
  if (typeof value === "number") return kind("number");
  if (typeof value === "bigint") {
    return kind(integerTo(value, "value", UINT64_MAX) > INT64_MAX ? "unsignedInteger" : "integer");
  }
  return kind("json", formatJson(value));
}
