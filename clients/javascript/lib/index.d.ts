import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import type { Readable } from "node:stream";

/** The value of a label. Integers and floating-point numbers are compared by value. */
export type Label = string | number | bigint | boolean | Date;

/**
 * A 64-bit integer: a number if that is exact, else a bigint. The lease ids of etcd are bigints.
 *
 * Revisions and sizes follow the same rule. They are declared as numbers, because a store would need 2^53 writes to
 * leave that range.
 */
export type Int64 = number | bigint;

/** A key and its content: either a value or an object, which is read as a file. */
export interface Entry {
  key: string;
  /** The revision of the key's last change. */
  revision: number;
  /** The value, or undefined for an object or if only keys were requested. */
  value?: Buffer;
  isObject: boolean;
  /** The size of an object in bytes. */
  size?: number;
  /** The SHA-256 digest of an object's content. */
  sha256?: Buffer;
  contentType: string;
  labels: Record<string, Label>;
  createdRevision: number;
  writtenAt?: Date;
  lease?: Int64;
  /** Whether a policy has paused this site's copy, so that another site may have a newer value. */
  mayBeStale: boolean;
}

export interface WriteOptions {
  labels?: Record<string, Label>;
  /** The media type, such as image/png. */
  contentType?: string;
  /** The write throws `Changed` unless the key has this revision; 0 means that the key must not exist. */
  ifRevision?: Int64;
  /** The key is deleted when this lease ends. */
  lease?: Int64;
}

export interface Write extends WriteOptions {
  key: string;
  value: string | Uint8Array;
}

/** The condition that a key has this revision (0 means that it does not exist), or this value. */
export type Condition = { key: string; revision: Int64 } | { key: string; value: string | Uint8Array };

export interface ReadOptions {
  /** Allows stale data (usually by less than 2 s), which can be read without a majority of the gateways. */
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
  /** The new entry, or undefined if the key was deleted. */
  entry?: Entry;
}

/**
 * A stream of changes. Leaving a `for await` loop keeps the watch open. After an `Unavailable`, you can iterate again
 * without missing a change.
 */
export interface Watch extends AsyncIterable<Change> {
  /** All changes up to this revision have been delivered. After a restart, watch from `revision + 1`. */
  readonly revision: number;
  close(): void;
}

/** A lease that is renewed until `end` is called, which deletes its keys. */
export interface Lease {
  readonly id: Int64;
  /** Throws `NotFound` if the lease has ended or may have expired. It does not contact a gateway. */
  check(): void;
  end(): Promise<void>;
}

export interface UploadOptions extends Omit<WriteOptions, "lease"> {
  /** The object is deleted after this time. */
  keepForMs?: number;
  /** The object cannot be deleted or replaced until this time has passed. */
  lockForMs?: number;
}

export interface Tag {
  /** The name, in the form DEVICE/TAG. */
  name: string;
  unit: string;
  description: string;
  type: string;
  isWritable: boolean;
}

export type TagValue = boolean | number | bigint | string | Uint8Array | object;

export interface Reading {
  /** Undefined for a gap in a history: the values of all tags are unknown until the next reading. */
  tag?: string;
  /** Undefined if the reading has no value. */
  value?: TagValue;
  /** The quality, such as "good" or "bad/comm-lost". */
  quality: string;
  isGood: boolean;
  time?: Date;
}

/** `isLive` is whether the gateway's values are arriving. If not, none of the earlier readings is live. */
export interface TagUpdate {
  readings: Reading[];
  isLive: boolean;
}

/** The outcome of a command. `state` is "verified", "sent", "rejected", "expired" or "unknown"; `reason` says why. */
export interface CommandResult {
  id: string;
  state: string;
  reason: string;
}

export interface ClientOptions {
  /** `application` and `secret` are the credentials that `gateway app add` printed. */
  application?: string;
  secret?: string;
  /**
   * The path of the site's authority.pem, which is used to verify the gateways. Without it, gateways on this machine
   * are reached without TLS, and others are verified against the default root certificates of Node.js.
   */
  authority?: string;
  /** Ignore the environment variables `grpc_proxy`, `https_proxy` and `http_proxy`. Default: false. */
  direct?: boolean;
  /** The timeout of each call, including retries; for a stream, the longest time without progress. Default: 30,000. */
  timeoutMs?: number;
}

/**
 * The client uses the first address that responds. Reads and writes are retried, on other gateways too, until one
 * responds or `timeoutMs` expires; each write is applied only once. All methods throw `EdgeGatewayError`s.
 */
export class Client {
  /** `addresses` are gateway addresses such as `10.0.0.11:7410`; the default port is 7410. */
  constructor(addresses: string | readonly string[], options?: ClientOptions);
  /** Closes all connections and ends the calls in progress. */
  close(): void;

  /** Returns the entry for a key. Throws `NotFound` if there is none. */
  read(key: string, options?: ReadOptions): Promise<Entry>;
  /**
   * Returns the entries in the order of `keys`, with undefined for each missing key. Entries that do not fit into one
   * response are read with several requests, possibly at different revisions.
   */
  readMany(keys: Iterable<string>, options?: ReadOptions): Promise<(Entry | undefined)[]>;
  /** Yields the entries whose keys start with `prefix`, in key order. */
  list(prefix?: string, options?: ReadOptions & { keysOnly?: boolean }): AsyncGenerator<Entry, void>;
  /**
   * Yields the entries whose labels match. `sort` names the labels to sort by; a leading `-` sorts in descending order.
   * `minRevision` is the revision of a write that the result must include.
   */
  query(
    prefix?: string,
    where?: Filter,
    options?: { sort?: string | readonly string[]; minRevision?: Int64; pageSize?: number },
  ): AsyncGenerator<Entry, void>;
  /** Returns all entries of `list` with their revision, to `watch` from `revision + 1`. */
  listAll(...parameters: Parameters<Client["list"]>): Promise<Listing>;
  /** Returns all entries of `query` with their revision, to `watch` from `revision + 1`. */
  queryAll(...parameters: Parameters<Client["query"]>): Promise<Listing>;
  /**
   * Watches the keys that start with any of `prefixes`, from now on or from `fromRevision`. If a gateway fails, the
   * watch resumes on another one. It throws `Unavailable` after `timeoutMs` without any gateway, and `Compacted` if the
   * requested revision is no longer retained.
   */
  watch(prefixes?: string | readonly string[], options?: { fromRevision?: Int64 }): Promise<Watch>;

  /** Writes a value and returns the new revision. A value may be up to 256 KiB; use `upload` for anything larger. */
  write(key: string, value: string | Uint8Array, options?: WriteOptions): Promise<number>;
  /** Applies all writes atomically and returns their common revision. */
  writeMany(writes: Iterable<Write>): Promise<number>;
  /** Deletes a key and returns whether it existed. */
  delete(key: string, options?: { ifRevision?: Int64 }): Promise<boolean>;
  /** Deletes the keys atomically and returns how many of them existed. */
  deleteMany(keys: Iterable<string>): Promise<number>;
  /**
   * Atomically applies `then` if all conditions hold, or else `otherwise`, and returns whether they held. An operation
   * is either a `Write` or a string, which is a key to delete.
   */
  transact(
    conditions: readonly Condition[],
    then: readonly (Write | string)[],
    otherwise?: readonly (Write | string)[],
  ): Promise<boolean>;
  /**
   * Returns a lease, whose keys are deleted when the program ends. If the lease is lost, `onLost` is called once, with
   * the error that `check` throws from then on.
   */
  lease(seconds: number, options?: { onLost?: (error: NotFound) => void }): Promise<Lease>;

  /** Uploads an object of up to 16 GiB. `source` is a file path, bytes, or an iterable of chunks such as a stream. */
  upload(
    key: string,
    source: string | URL | Uint8Array | Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
    options?: UploadOptions,
  ): Promise<Entry>;
  /** Downloads an object to a file, which is complete when this resolves. */
  download(key: string, target: string, options?: { revision?: Int64 }): Promise<Entry>;
  /** Opens an object as a stream. As in `fs.createReadStream`, `end` is the last byte. */
  createReadStream(key: string, options?: { start?: number; end?: number; revision?: Int64 }): Readable;
  /** Returns the versions of an object, newest first. */
  versions(key: string): Promise<Entry[]>;

  /** Yields the tags that match any of the patterns, such as `press/*`. */
  tags(match?: string | readonly string[]): AsyncGenerator<Tag, void>;
  readTags(tags: Iterable<string>): Promise<Reading[]>;
  /** Yields all current values, then the changes, at most once a second. */
  subscribeTags(match?: string | readonly string[]): AsyncGenerator<TagUpdate, void>;
  /** Yields the recorded readings. With `everyMs` and `aggregate`, yields one value per interval, such as its mean. */
  history(
    tags: Iterable<string>,
    options: { begin: Date; end?: Date; everyMs?: number; aggregate?: string },
  ): AsyncGenerator<Reading, void>;
  /**
   * Writes a value to a tag and returns the outcome. The command is executed at most once, and not later than
   * `withinMs` (default: 10,000).
   */
  command(tag: string, value: TagValue, options?: { withinMs?: number }): Promise<CommandResult>;
}

declare const filter: unique symbol;
/** A condition that the entries of a query must meet. */
export interface Filter {
  readonly [filter]: true;
}
/** Returns the comparisons for a label, or for `@key`, `@size`, `@content_type` or `@written_at`. */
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
  /** The offending field of the request, such as `write.key`; empty if it is unknown. */
  readonly field: string;
  readonly found: string;
  readonly expected: string;
}
/** The request is invalid. `field` names the offending field. */
export class Invalid extends EdgeGatewayError {}
/** There is no such key, version or lease. */
export class NotFound extends EdgeGatewayError {}
/** Another client has changed the key in the meantime. Read it again before retrying. */
export class Changed extends EdgeGatewayError {}
/** The application is not permitted to do this, or its id or secret is not recognised. */
export class Denied extends EdgeGatewayError {}
/** A quota or rate limit was exceeded, or the disk is full. */
export class Full extends EdgeGatewayError {}
/** No gateway responded in time. The request had no effect. */
export class Unavailable extends EdgeGatewayError {}
/** The outcome is unknown: the request may have been applied. */
export class Unknown extends EdgeGatewayError {}
/** The changes from that revision are no longer retained. Read the keys again and watch from the new revision. */
export class Compacted extends EdgeGatewayError {}

/** Encodes a message in MessagePack, as small devices send it over HTTP: `encode(schema.EntrySchema, entry)`. */
export function encode<Kind extends DescMessage>(kind: Kind, message: MessageShape<Kind>): Buffer;
/** Decodes a message from MessagePack. Throws `RangeError` or `TypeError` if the data is not such a message. */
export function decode<Kind extends DescMessage>(kind: Kind, data: Uint8Array): MessageShape<Kind>;
export * as schema from "./schema.js";
