import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import type { Readable } from "node:stream";

/** What a label says. Whole numbers and others are compared by value. */
export type Label = string | number | bigint | boolean | Date;

/**
 * A 64-bit integer: a number if that is exact, else a bigint. The lease ids of etcd are bigints.
 *
 * Revisions and sizes follow the same rule. They are declared as numbers, because a store would need 2^53 writes to
 * leave that range.
 */
export type Int64 = number | bigint;

/** One key with what it holds: a value, or an object, which is read as a file. */
export interface Entry {
  key: string;
  /** Of the last change. */
  revision: number;
  /** Undefined for an object, and where only keys were asked for. */
  value?: Buffer;
  isObject: boolean;
  /** Of an object, in bytes. */
  size?: number;
  /** Of an object's whole content. */
  sha256?: Buffer;
  contentType: string;
  labels: Record<string, Label>;
  createdRevision: number;
  writtenAt?: Date;
  lease?: Int64;
}

export interface WriteOptions {
  labels?: Record<string, Label>;
  /** Such as image/png. */
  contentType?: string;
  /** Only if the key has this revision, else it throws `Changed`; 0: only if it is not there. */
  ifRevision?: Int64;
  /** The key goes when this lease ends. */
  lease?: Int64;
}

export interface Write extends WriteOptions {
  key: string;
  value: string | Uint8Array;
}

/** That a key has this revision (0: that it is not there), or this value. */
export type Condition = { key: string; revision: Int64 } | { key: string; value: string | Uint8Array };

export interface ReadOptions {
  /** As a rule less than 2 s old, and there without a majority of the gateways too. */
  mayBeOld?: boolean;
}

/**
 * All entries of a list or a query. A watch from `revision + 1` misses no change to them. Entries of later pages can be
 * newer than `revision`; the watch reports their changes too.
 */
export interface Listing {
  entries: Entry[];
  revision: number;
}

export interface Change {
  key: string;
  revision: number;
  /** Undefined where the key was deleted. */
  entry?: Entry;
}

/**
 * What changes. A loop that ends leaves it open. After an `Unavailable` it can be asked again, and misses nothing.
 */
export interface Watch extends AsyncIterable<Change> {
  /** All changes up to here were told: a program that starts again watches from the next one. */
  readonly revision: number;
  close(): void;
}

/** Renewed until it is ended; then its keys are deleted. */
export interface Lease {
  readonly id: Int64;
  /** Throws `NotFound` if the lease has ended or may have expired. It does not ask a gateway. */
  check(): void;
  end(): Promise<void>;
}

export interface UploadOptions extends Omit<WriteOptions, "lease"> {
  /** It is deleted after this time. */
  keepForMs?: number;
  /** Nobody can delete or replace it before. */
  lockForMs?: number;
}

export interface Tag {
  /** DEVICE/TAG. */
  name: string;
  unit: string;
  description: string;
  type: string;
  isWritable: boolean;
}

export type TagValue = boolean | number | bigint | string | Uint8Array | object;

export interface Reading {
  /** Undefined for a gap in a history: nothing is known of any tag until the next reading. */
  tag?: string;
  /** Undefined where there is none. */
  value?: TagValue;
  /** Such as "good" or "bad/comm-lost". */
  quality: string;
  isGood: boolean;
  time?: Date;
}

/** `isLive`: whether the gateway's values arrive. If not, none of those told before is live. */
export interface TagUpdate {
  readings: Reading[];
  isLive: boolean;
}

/** What became of a command: "verified", "sent", "rejected", "expired" or "unknown", and why. */
export interface CommandResult {
  id: string;
  state: string;
  reason: string;
}

export interface ClientOptions {
  /** As `gateway app add` printed them. */
  application?: string;
  secret?: string;
  /**
   * The file authority.pem of the site, by which the gateways are known. Without it, those on this machine are asked
   * without TLS, others with the authorities that Node.js knows.
   */
  authority?: string;
  /** For each call with all its retries; for a stream, the longest time without progress. Default: 30,000. */
  timeoutMs?: number;
}

/**
 * It asks the first of the addresses that answers. Reads and writes are repeated, elsewhere too, until somebody answers
 * or the time is over; each write is done once. All methods throw `EdgeGatewayError`s.
 */
export class Client {
  /** `addresses`: such as `10.0.0.11:7410`; 7410 can be left out. */
  constructor(addresses: string | readonly string[], options?: ClientOptions);
  /** End what is under way. */
  close(): void;

  /** Throws `NotFound`. */
  read(key: string, options?: ReadOptions): Promise<Entry>;
  /**
   * In the order of the keys; undefined for one that is not there. Entries that do not fit into one response are read
   * in several, which can be of different revisions.
   */
  readMany(keys: Iterable<string>, options?: ReadOptions): Promise<(Entry | undefined)[]>;
  /** All keys that begin so, in order. */
  list(prefix?: string, options?: ReadOptions & { keysOnly?: boolean }): AsyncGenerator<Entry, void>;
  /**
   * Entries by their labels. `sort`: labels; one with `-` before it sorts the highest first. `minRevision`: that of a
   * write which must be in the answer.
   */
  query(
    prefix?: string,
    where?: Filter,
    options?: { sort?: string | readonly string[]; minRevision?: Int64; pageSize?: number },
  ): AsyncGenerator<Entry, void>;
  /** All entries of `list` with their revision, to `watch` from `revision + 1`. */
  listAll(...parameters: Parameters<Client["list"]>): Promise<Listing>;
  /** All entries of `query` with their revision, to `watch` from `revision + 1`. */
  queryAll(...parameters: Parameters<Client["query"]>): Promise<Listing>;
  /**
   * What changes under keys that begin so, from now on or from a revision. It goes on at another gateway where one fails.
   * It throws `Unavailable` after `timeoutMs` without any of them, and `Compacted` where it began too late.
   */
  watch(prefixes?: string | readonly string[], options?: { fromRevision?: Int64 }): Promise<Watch>;

  /** The revision. A value has up to 256 KiB: `upload` what is larger. */
  write(key: string, value: string | Uint8Array, options?: WriteOptions): Promise<number>;
  /** All or none, at one revision. */
  writeMany(writes: Iterable<Write>): Promise<number>;
  /** Whether it was there. */
  delete(key: string, options?: { ifRevision?: Int64 }): Promise<boolean>;
  /** All at one revision. How many were there. */
  deleteMany(keys: Iterable<string>): Promise<number>;
  /** Whether all conditions held: then `then` was done, else `otherwise`. A text is a key to delete. */
  transact(
    conditions: readonly Condition[],
    then: readonly (Write | string)[],
    otherwise?: readonly (Write | string)[],
  ): Promise<boolean>;
  /**
   * Keys written with it go when the program ends. `onLost` is called once, with the error that `check` throws from
   * then on.
   */
  lease(seconds: number, options?: { onLost?: (error: NotFound) => void }): Promise<Lease>;

  /** An object of any size up to 16 GiB: the path of a file, bytes, or parts such as a stream. */
  upload(
    key: string,
    source: string | URL | Uint8Array | Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
    options?: UploadOptions,
  ): Promise<Entry>;
  /** Into a file, which is there as a whole at the end. */
  download(key: string, target: string, options?: { revision?: Int64 }): Promise<Entry>;
  /** As `fs.createReadStream`: `end` is the last byte. */
  createReadStream(key: string, options?: { start?: number; end?: number; revision?: Int64 }): Readable;
  /** Of an object, newest first. */
  versions(key: string): Promise<Entry[]>;

  /** Those that match, such as `press/*`. */
  tags(match?: string | readonly string[]): AsyncGenerator<Tag, void>;
  readTags(tags: Iterable<string>): Promise<Reading[]>;
  /** All values first, then what changes, once a second at most. */
  subscribeTags(match?: string | readonly string[]): AsyncGenerator<TagUpdate, void>;
  /** What was; with `everyMs` and `aggregate` a value for each such span, such as its `mean`. */
  history(
    tags: Iterable<string>,
    options: { begin: Date; end?: Date; everyMs?: number; aggregate?: string },
  ): AsyncGenerator<Reading, void>;
  /** What became of it. It is carried out once, and not later than `withinMs`: 10,000. */
  command(tag: string, value: TagValue, options?: { withinMs?: number }): Promise<CommandResult>;
}

declare const filter: unique symbol;
/** What entries must be like. */
export interface Filter {
  readonly [filter]: true;
}
/** A label of entries to compare; or `@key`, `@size`, `@content_type`, `@written_at`. */
export function label(name: string): {
  is(value: Label): Filter;
  isNot(value: Label): Filter;
  below(value: Label): Filter;
  atMost(value: Label): Filter;
  above(value: Label): Filter;
  atLeast(value: Label): Filter;
  beginsWith(text: string): Filter;
  exists(): Filter;
};
export function allOf(...filters: Filter[]): Filter;
export function anyOf(...filters: Filter[]): Filter;
export function not(filter: Filter): Filter;

/** A call failed. */
export class EdgeGatewayError extends Error {
  /** What in the request is wrong, such as `write.key`; empty where that is not known. */
  readonly field: string;
  readonly found: string;
  readonly expected: string;
}
/** Something in the request cannot be. */
export class Invalid extends EdgeGatewayError {}
/** There is no such key, version or lease. */
export class NotFound extends EdgeGatewayError {}
/** Somebody else changed the key meanwhile: read it again, then decide anew. */
export class Changed extends EdgeGatewayError {}
/** The application may not do this, or nobody knows its id and secret. */
export class Denied extends EdgeGatewayError {}
/** A quota, a rate or the disk. */
export class Full extends EdgeGatewayError {}
/** No gateway answered in time. Nothing happened. */
export class Unavailable extends EdgeGatewayError {}
/** No gateway said how it went: it may have happened. */
export class Unknown extends EdgeGatewayError {}
/** The changes from that revision on are no longer kept: read the keys again, and watch from there. */
export class Compacted extends EdgeGatewayError {}

/** A message in MessagePack, as small devices send it over HTTP: `encode(schema.EntrySchema, entry)`. */
export function encode<Kind extends DescMessage>(kind: Kind, message: MessageShape<Kind>): Buffer;
/** Throws `RangeError` or `TypeError` where this is no such message. */
export function decode<Kind extends DescMessage>(kind: Kind, data: Uint8Array): MessageShape<Kind>;
export * as schema from "./schema.js";
