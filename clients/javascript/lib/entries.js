// What lies in the store, and what is written to it, between programs and the schema.
import { timestampDate, timestampFromDate } from "@bufbuild/protobuf/wkt";
import { checkedValue, exact, integerTo } from "./limits.js";

function bytes(value, key) {
  if (value instanceof Uint8Array) return value;
  if (typeof value === "string") return new TextEncoder().encode(value);
  throw new TypeError(`value of ${key}: found ${value === null ? "null" : typeof value}, expected bytes or a text`);
}

export function entryOf(message) {
  const { address, object } = message;
  const labels = Object.entries(message.labels).sort(([one], [other]) => (one < other ? -1 : 1));
  return {
    key: address.key,
    revision: exact(address.revision ?? 0n),
    value: message.value && Buffer.from(message.value.buffer, message.value.byteOffset, message.value.length),
    isObject: object !== undefined,
    size: object && exact(object.size ?? 0n),
    sha256: object && Buffer.from(object.sha256),
    contentType: message.contentType ?? "",
    labels: Object.fromEntries(labels.map(([name, value]) => [name, labelOf(value)])),
    createdRevision: exact(message.createdRevision ?? 0n),
    writtenAt: message.writtenAt && timestampDate(message.writtenAt),
    lease: message.lease === undefined ? undefined : exact(message.lease),
  };
}

function labelOf({ kind }) {
  if (kind.case === "integer") return exact(kind.value);
  return kind.case === "time" ? timestampDate(kind.value) : kind.value;
}

export function labelTo(value, place = "filter") {
  switch (typeof value) {
    case "string":
      return { kind: { case: "text", value } };
    case "boolean":
      return { kind: { case: "truth", value } };
    case "bigint":
      return { kind: { case: "integer", value: integerTo(value, place) } };
    case "number":
      if (Number.isSafeInteger(value)) return { kind: { case: "integer", value: BigInt(value) } };
      return { kind: { case: "number", value } };
  }
  if (value instanceof Date) return { kind: { case: "time", value: timestampFromDate(value) } };
  throw new TypeError(`found a label of type ${typeof value}, expected string, number, bigint, boolean or Date`);
}

export const labelsTo = (labels = {}, place) =>
  Object.fromEntries(Object.entries(labels).map(([name, value]) => [name, labelTo(value, `${place}[${name}]`)]));

/** `place` names the write in errors. */
export const writeTo = ({ key, value, labels, contentType, ifRevision, lease }, place) => ({
  key,
  value: checkedValue(bytes(value, key), `${place}.value`),
  labels: labelsTo(labels, `${place}.labels`),
  contentType,
  ifRevision: integerTo(ifRevision, `${place}.if_revision`),
  lease: integerTo(lease, `${place}.lease`),
});

/** Writes, and keys to delete. */
export const operationsTo = (operations, place) =>
  operations.map((operation, at) => ({
    kind:
      typeof operation === "string"
        ? { case: "delete", value: operation }
        : { case: "write", value: writeTo(operation, `${place}[${at}].write`) },
  }));

export function conditionTo({ key, revision, value }, at) {
  if ((revision === undefined) === (value === undefined)) {
    throw new TypeError(`condition for ${key}: expected either a revision or a value`);
  }
  if (value !== undefined) return { key, expected: { case: "value", value: bytes(value, key) } };
  return { key, expected: { case: "revision", value: integerTo(revision, `conditions[${at}].revision`) } };
}
