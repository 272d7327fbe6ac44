// The gateways of a site, one of which is asked, with a token where they want one.
import { readFileSync } from "node:fs";
import { Client, Metadata, connectivityState as State, credentials } from "@grpc/grpc-js";
import { create, fromBinary } from "@bufbuild/protobuf";
import { ApplicationService, GetTokenRequestSchema } from "./generated/application_service_pb.js";
import { SharedWrites } from "./shared_writes.js";
import { Silent, Unavailable, Unknown, errorOf } from "./errors.js";
import { serialize } from "./limits.js";
import { after, settles } from "./timers.js";

const PORT = 7410; // of a gateway that nobody gave another one
const GATEWAYS_MAX = 64; // that are remembered
export const CONNECT_MS = 3_000; // until another gateway is tried
const RENEW_AT = 0.8; // of a token's life
const OPTIONS = {
  "grpc.keepalive_time_ms": 10_000, // a gateway that stands still is noticed
  "grpc.keepalive_timeout_ms": 5_000,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 2_000,
  "grpc.use_local_subchannel_pool": 1,
  "grpc.enable_retries": 0, // it would repeat without asking
};

/** One of them. It connects when it is asked for the first time. */
class Gateway {
  #client;
  writes = new SharedWrites(this);

  constructor(address, roots) {
    this.address = address;
    const isPlain = roots === undefined && isHere(address);
    this.#client = new Client(address, isPlain ? credentials.createInsecure() : credentials.createSsl(roots), OPTIONS);
  }

  /** Resolves once it answers. Throws `Unavailable`: then nothing was sent. */
  async connect(withinMs) {
    const channel = this.#client.getChannel();
    const end = Date.now() + withinMs;
    for (;;) {
      const state = channel.getConnectivityState(true);
      if (state === State.READY) return;
      if (state === State.TRANSIENT_FAILURE) {
        throw new Unavailable(`${this.address} cannot be reached: ${await this.#trouble(withinMs)}`);
      }
      const late = await new Promise((resolve) => channel.watchConnectivityState(state, end, resolve));
      if (late) throw new Unavailable(`${this.address} did not answer within ${seconds(withinMs)} s`);
    }
  }

  /** Why it cannot be reached, such as a wrong certificate: only a call that fails says so. */
  async #trouble(withinMs) {
    try {
      const { getKeys } = ApplicationService.method;
      await this.ask(getKeys, create(getKeys.input), new Metadata(), withinMs);
      return "now it can";
    } catch (error) {
      return error.message;
    }
  }

  /** A method of the schema that answers once. `request`: a message, or its bytes. */
  async ask(method, request, metadata, timeoutMs) {
    const data = request instanceof Uint8Array ? request : serialize(method, request);
    try {
      return await new Promise((resolve, reject) => {
        this.#client.makeUnaryRequest(
          ...wire(method),
          data,
          metadata,
          { deadline: Date.now() + timeoutMs },
          (error, answer) => (error ? reject(error) : resolve(answer)),
        );
      });
    } catch (error) {
      throw errorOf(error);
    }
  }

  /** A method that answers a stream; without a request it takes a stream of serialized requests. */
  stream(method, metadata, request) {
    const call = request
      ? this.#client.makeServerStreamRequest(...wire(method), serialize(method, request), metadata)
      : this.#client.makeBidiStreamRequest(...wire(method), metadata);
    return call.on("error", () => {}); // who reads it is told
  }

  close() {
    this.#client.close();
  }
}

function wire({ parent, name, output }) {
  const toBuffer = (data) => Buffer.from(data.buffer, data.byteOffset, data.length);
  return [`/${parent.typeName}/${name}`, toBuffer, (data) => fromBinary(output, data)];
}

export const seconds = (ms) => (ms / 1000).toFixed(1);

/** One at a time, renewed before it ends. */
class Tokens {
  #request;
  #metadata = new Metadata();
  #renewMs = 0;
  #endsMs = 0;
  #renewing = new Map(); // by gateway, so that a frozen one delays no login elsewhere

  constructor(application, secret) {
    if (application) this.#request = create(GetTokenRequestSchema, { id: application, secret });
  }

  /** Resolves to the metadata for a call, after a login if one is due. */
  async metadata(gateway, withinMs) {
    if (!this.#request || performance.now() < this.#renewMs) return this.#metadata;
    const isValid = () => performance.now() < this.#endsMs;
    if (isValid() && this.#renewing.size) return this.#metadata;
    if (!this.#renewing.has(gateway)) {
      const login = this.#renew(gateway).finally(() => this.#renewing.delete(gateway));
      this.#renewing.set(gateway, login);
    }
    if ((await settles(this.#renewing.get(gateway), isValid() ? withinMs / 2 : withinMs)) || isValid()) {
      return this.#metadata;
    }
    throw new Unavailable(`${gateway.address} did not answer a login within ${seconds(withinMs)} s`);
  }

  async #renew(gateway) {
    const begun = performance.now();
    let answer;
    try {
      answer = await gateway.ask(ApplicationService.method.getToken, this.#request, new Metadata(), CONNECT_MS);
    } catch (error) {
      if (begun < this.#endsMs && (error instanceof Unavailable || error instanceof Unknown)) return; // it holds
      throw error;
    }
    this.#metadata = new Metadata();
    this.#metadata.set("authorization", `Bearer ${answer.token}`);
    const lifeMs = Number(answer.expiresIn.seconds) * 1000;
    this.#renewMs = begun + RENEW_AT * lifeMs;
    this.#endsMs = begun + lifeMs;
  }

  /** A gateway did not accept this one. */
  forget(metadata) {
    if (metadata === this.#metadata) this.#renewMs = this.#endsMs = 0;
  }
}

/** Asks the first of the addresses, and the next one once that fails. */
export class Gateways {
  #gateways;
  #roots;
  #at = 0;
  isClosed = false;

  constructor(addresses, { application = "", secret = "", authority }) {
    if (!addresses.length) throw new TypeError('found no address, expected one such as "10.0.0.11:7410"');
    if (Boolean(application) !== Boolean(secret)) {
      throw new TypeError("found one of `application` and `secret`, expected both or none");
    }
    this.#roots = authority === undefined ? undefined : rootsOf(authority);
    this.#gateways = addresses.map((address) => new Gateway(addressOf(address), this.#roots));
    this.tokens = new Tokens(application, secret);
  }

  get count() {
    return this.#gateways.length;
  }

  get current() {
    return this.#gateways[this.#at];
  }

  /** The gateway that would be asked after so many failures. */
  afterCurrent(steps) {
    return this.#gateways[(this.#at + steps) % this.count];
  }

  /** Sends the next requests to `gateway`, which has just answered. */
  prefer(gateway) {
    this.#at = this.#gateways.indexOf(gateway);
  }

  /** It failed: others are asked from now on. */
  leave(gateway) {
    if (gateway === this.current) this.#at = (this.#at + 1) % this.count;
  }

  /** A gateway that is taken out of service names others. */
  learn(error) {
    if (error.field !== "gateway") return;
    const known = new Set(this.#gateways.map((gateway) => gateway.address));
    for (const address of error.expected.split(", ")) {
      if (address && !known.has(address) && known.size < GATEWAYS_MAX) {
        known.add(address);
        this.#gateways.push(new Gateway(address, this.#roots));
      }
    }
  }

  close() {
    this.isClosed = true;
    for (const gateway of this.#gateways) gateway.close();
  }
}

/** Messages of a stream. `nextTimeoutMs` returns the milliseconds to wait for the next one. */
export async function* messagesOf(call, address, nextTimeoutMs) {
  const messages = call[Symbol.asyncIterator]();
  try {
    for (;;) {
      const silenceMs = nextTimeoutMs();
      const fail = () => call.destroy(new Silent(`${address} said nothing for ${seconds(silenceMs)} s`));
      const timer = silenceMs === Infinity ? undefined : after(silenceMs, fail);
      const next = await messages.next().finally(() => clearTimeout(timer));
      if (next.done) return;
      yield next.value;
    }
  } catch (error) {
    throw errorOf(error);
  } finally {
    call.cancel();
  }
}

/** With a port. */
export function addressOf(text) {
  if (typeof text !== "string" || !/^[^\s/]+$/.test(text)) {
    throw new TypeError(
      `address: found ${JSON.stringify(text)}, expected HOST or HOST:PORT, such as "10.0.0.11:${PORT}"`,
    );
  }
  if (/(^[^:]+|\]):\d+$/.test(text)) return text;
  const isBare = text.includes(":") && !text.startsWith("["); // IPv6
  return isBare ? `[${text}]:${PORT}` : `${text}:${PORT}`;
}

function rootsOf(authority) {
  const found = readFileSync(authority);
  if (found.includes("-----BEGIN CERTIFICATE-----")) return found;
  throw new TypeError(`${authority}: found no certificate, expected a PEM file such as authority.pem`);
}

/** TLS, but for a gateway on this machine that nobody named an authority for. */
function isHere(address) {
  const host = address.replace(/:\d*$/, "").replace(/[[\]]/g, "");
  return host === "localhost" || host === "::1" || /^127\.\d+\.\d+\.\d+$/.test(host);
}
