// Messages of the schema in MessagePack, as small devices send them over HTTP.
//
// A message is a map from field numbers to values. Unset fields are omitted and unknown fields are skipped.
// StorageAddress and ObjectIdentity are extension types 1 and 2, whose data is their map.
//
// @msgpack/msgpack encodes and decodes everything except the headers of lists and maps: it cannot write integer keys,
// and it allocates the announced length of each list without a limit on nesting.
import { ScalarType, create } from "@bufbuild/protobuf";
import { reflect } from "@bufbuild/protobuf/reflect";
import { Decoder, Encoder, ExtData } from "@msgpack/msgpack";

const EXTENSIONS = { "edgegateway.v1.StorageAddress": 1, "edgegateway.v1.ObjectIdentity": 2 };
const DEPTH_MAX = 64; // maximum nesting of lists and maps
const FLOATS = [ScalarType.DOUBLE, ScalarType.FLOAT];
const LARGE = [ScalarType.INT64, ScalarType.UINT64, ScalarType.SINT64, ScalarType.FIXED64, ScalarType.SFIXED64];
const MAP = { fix: 0x80, size16: 0xde, size32: 0xdf }; // first bytes of the three header formats
const LIST = { fix: 0x90, size16: 0xdc, size32: 0xdd };
const NUMBER_BYTES = [4, 8, 1, 2, 4, 8, 1, 2, 4, 8]; // bytes that follow each of the first bytes 0xca to 0xd3

const ENCODER = new Encoder({ useBigInt64: true });
const FLOAT_ENCODER = new Encoder({ forceIntegerToFloat: true });
const DECODER = new Decoder({
  useBigInt64: true,
  rawStrings: true, // the library accepts invalid UTF-8
  extensionCodec: { decode: (data, type) => new ExtData(type, data) }, // leaves timestamps undecoded too
});
const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Returns the message as MessagePack. `kind` is its schema, such as `schema.EntrySchema`. */
export function encode(kind, message) {
  return packMessage(reflect(kind, message));
}

/** Parses a message. Throws `RangeError` or `TypeError` if the data is not such a message. */
export function decode(kind, data) {
  const reader = new Reader(data);
  const parsed = reader.value(0);
  if (reader.at !== data.length) {
    throw new RangeError(`found ${data.length - reader.at} bytes after the message, expected none`);
  }
  return messageOf(kind, parsed);
}

// Writing

function packMessage(message) {
  const fields = [...message.fields].filter((field) => message.isSet(field)).sort((a, b) => a.number - b.number);
  const parts = [header(MAP, fields.length)];
  for (const field of fields) {
    const value = message.get(field);
    parts.push(ENCODER.encode(field.number));
    if (field.fieldKind === "map") {
      parts.push(header(MAP, value.size));
      const keys = [...value.keys()].sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
      for (const key of keys) parts.push(packText(key), packValue(field, field.mapKind, value.get(key)));
    } else if (field.fieldKind === "list") {
      parts.push(header(LIST, value.size));
      for (const item of value) parts.push(packValue(field, field.listKind, item));
    } else {
      parts.push(packValue(field, field.fieldKind, value));
    }
  }
  const code = EXTENSIONS[message.desc.typeName];
  const data = Buffer.concat(parts);
  return code ? Buffer.from(ENCODER.encode(new ExtData(code, data))) : data;
}

function packValue(field, kind, value) {
  if (kind === "message") return packMessage(value);
  if (FLOATS.includes(field.scalar)) return FLOAT_ENCODER.encode(value);
  if (field.scalar === ScalarType.BOOL) return ENCODER.encode(Boolean(value));
  if (field.scalar === ScalarType.STRING) return packText(value);
  return field.scalar === ScalarType.BYTES ? ENCODER.encode(value) : packInteger(BigInt(value));
}

/** The library would write a lone surrogate as invalid UTF-8. */
function packText(text) {
  return ENCODER.encode(String(text).toWellFormed());
}

/** The library writes every bigint in 64 bits, and wraps around if it is larger. */
function packInteger(value) {
  if (value < -(1n << 63n) || value >= 1n << 64n) throw new RangeError(`found ${value}, expected at most 64 bits`);
  return ENCODER.encode(value >= -(1n << 31n) && value < 1n << 32n ? Number(value) : value);
}

function header(format, size) {
  if (size < 16) return Buffer.of(format.fix | size);
  if (size < 65536) return Buffer.of(format.size16, size >> 8, size);
  return Buffer.of(format.size32, size >> 24, size >> 16, size >> 8, size);
}

// Reading

/** Returns maps as Map, integers as number or bigint, and floats as `{ float }`. */
class Reader {
  constructor(data) {
    this.data = Buffer.from(data.buffer, data.byteOffset, data.length);
    this.at = 0;
  }

  value(depth) {
    if (depth > DEPTH_MAX) throw new RangeError(`found lists and maps nested more than ${DEPTH_MAX} levels deep`);
    const first = this.data.readUInt8(this.at);
    let size = this.#header(LIST, first);
    if (size !== undefined) {
      const list = [];
      while (size-- > 0) list.push(this.value(depth + 1));
      return list;
    }
    size = this.#header(MAP, first);
    if (size === undefined) return this.#scalar(first);
    const map = new Map();
    while (size-- > 0) map.set(this.value(depth + 1), this.value(depth + 1));
    return map;
  }

  /** Consumes a header of this format and returns its size, or returns undefined if another type follows. */
  #header(format, first) {
    const width = first === format.size16 ? 2 : first === format.size32 ? 4 : 0;
    if (width === 0 && (first & 0xf0) !== format.fix) return undefined;
    const size = width === 0 ? first & 15 : this.data.readUIntBE(this.at + 1, width);
    this.at += 1 + width;
    return size;
  }

  #scalar(first) {
    if (first === 0xc1) throw new RangeError(`found the byte 0xc1 at ${this.at}, which MessagePack does not use`);
    let value;
    try {
      [value] = DECODER.decodeMulti(this.data.subarray(this.at));
    } catch (cause) {
      throw new RangeError(`found ${this.data.length - this.at} bytes at the end, expected more`, { cause });
    }
    const bytes = value instanceof ExtData ? value.data : value;
    if (bytes instanceof Uint8Array) {
      this.at = bytes.byteOffset + bytes.length - this.data.byteOffset; // it is a view of the input
      const isText = first < 0xc0 || first >= 0xd9;
      return isText ? UTF8.decode(bytes) : value;
    }
    this.at += 1 + (NUMBER_BYTES[first - 0xca] ?? 0);
    return first === 0xca || first === 0xcb ? { float: value } : (value ?? undefined);
  }
}

function messageOf(kind, parsed) {
  if (parsed instanceof ExtData && parsed.type === EXTENSIONS[kind.typeName]) parsed = new Reader(parsed.data).value(0);
  const message = reflect(kind, create(kind));
  for (const [number, value] of expect(parsed, Map, kind.name)) {
    const field = kind.fields.find((candidate) => candidate.number === number);
    if (field === undefined || value === undefined) continue;
    if (field.fieldKind === "map") {
      for (const [key, item] of expect(value, Map, field.name))
        message.get(field).set(key, valueOf(field, field.mapKind, item));
    } else if (field.fieldKind === "list") {
      for (const item of expect(value, Array, field.name)) message.get(field).add(valueOf(field, field.listKind, item));
    } else {
      message.set(field, valueOf(field, field.fieldKind, value));
    }
  }
  return message.message;
}

function expect(value, type, name) {
  if (!(value instanceof type))
    throw new TypeError(`${name}: found ${typeof value}, expected a ${type === Map ? "map" : "list"}`);
  return value;
}

function valueOf(field, kind, value) {
  if (kind === "message") return reflect(field.message, messageOf(field.message, value));
  const isFloat = kind === "scalar" && FLOATS.includes(field.scalar);
  if (typeof value?.float === "number") {
    if (!isFloat) throw new TypeError(`${field.name}: found a number with a fraction`);
    return value.float;
  }
  const isInteger = typeof value === "number" || typeof value === "bigint";
  if (kind === "scalar" && LARGE.includes(field.scalar) && isInteger) return BigInt(value);
  return isInteger ? Number(value) : value;
}
