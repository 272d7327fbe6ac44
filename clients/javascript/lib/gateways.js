// The gateways of a site, one of which is asked, with a token where they want one.
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, Metadata, connectivityState as State, credentials } from "@grpc/grpc-js";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { ApplicationService, GetTokenRequestSchema } from "./generated/application_service_pb.js";
import { SharedWrites } from "./shared_writes.js";
import { NotAuthenticated, Silent, Unavailable, Unknown, errorOf } from "./errors.js";

const PORT = 7410; // of a gateway that nobody gave another one
const GATEWAYS_MAX = 64; // that are remembered
const CONNECT_MS = 3_000; // until another gateway is tried
const SILENCES_MAX = 3; // in a row, that a call gets more time for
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
  async connect() {
    const channel = this.#client.getChannel();
    const end = Date.now() + CONNECT_MS;
    for (;;) {
      const state = channel.getConnectivityState(true);
      if (state === State.READY) return;
      if (state === State.TRANSIENT_FAILURE) {
        throw new Unavailable(`${this.address} cannot be reached: ${await this.#trouble()}`);
      }
      const late = await new Promise((resolve) => channel.watchConnectivityState(state, end, resolve));
      if (late) throw new Unavailable(`${this.address} did not answer within ${CONNECT_MS / 1000} s`);
    }
  }

  /** Why it cannot be reached, such as a wrong certificate: only a call that fails says so. */
  async #trouble() {
    try {
      const { getKeys } = ApplicationService.method;
      await this.ask(getKeys, create(getKeys.input), new Metadata(), CONNECT_MS);
      return "now it can";
    } catch (error) {
      return error.message;
    }
  }

  /** A method of the schema that answers once. */
  async ask(method, request, metadata, timeoutMs) {
    try {
      return await new Promise((resolve, reject) => {
        this.#client.makeUnaryRequest(
          ...wire(method),
          request,
          metadata,
          { deadline: Date.now() + timeoutMs },
          (error, answer) => (error ? reject(error) : resolve(answer)),
        );
      });
    } catch (error) {
      throw errorOf(error);
    }
  }

  /** A method that answers a stream; without a request it takes one too. */
  stream(method, metadata, request) {
    const call = request
      ? this.#client.makeServerStreamRequest(...wire(method), request, metadata)
      : this.#client.makeBidiStreamRequest(...wire(method), metadata);
    return call.on("error", () => {}); // who reads it is told
  }

  close() {
    this.#client.close();
  }
}

function wire({ parent, name, input, output }) {
  const serialize = (message) => Buffer.from(toBinary(input, message));
  return [`/${parent.typeName}/${name}`, serialize, (data) => fromBinary(output, data)];
}

/** One at a time, renewed before it ends. */
class Tokens {
  #request;
  #metadata = new Metadata();
  #renewMs = 0;
  #endsMs = 0;
  #renewing;

  constructor(application, secret) {
    if (application) this.#request = create(GetTokenRequestSchema, { id: application, secret });
  }

  async metadata(gateway) {
    if (this.#request && performance.now() >= this.#renewMs) {
      this.#renewing ??= this.#renew(gateway).finally(() => (this.#renewing = undefined));
      await this.#renewing;
    }
    return this.#metadata;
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
    for (const gateway of this.#gateways) gateway.close();
  }
}

/** One call, tried at one gateway after another until it is answered or its time is over. */
export class Attempts {
  #gateways;
  #withinMs;
  #isChange;
  #gateway;
  #metadata;
  #endMs;
  #failures;
  #silences;
  #hasNewToken;
  mayHaveHappened = false;

  /** `isChange`: whether it matters if it happened. */
  constructor(gateways, withinMs, { isChange = false } = {}) {
    this.#gateways = gateways;
    this.#withinMs = withinMs;
    this.#isChange = isChange;
    this.succeeded();
  }

  /** Something of a stream came: the time begins anew. `isSlow`: silences may still be as long. */
  succeeded({ isSlow = false } = {}) {
    this.#endMs = performance.now() + this.#withinMs;
    this.#failures = 0;
    if (!isSlow) this.#silences = 0;
    this.#hasNewToken = false;
  }

  /** How long to wait for a word: twice as long after each silence, as the line may be slow. */
  patienceMs(firstMs) {
    return firstMs * 2 ** this.#silences;
  }

  /** For an attempt. The last one too gets time for its answer: else nobody knows if it happened. */
  get leftMs() {
    return Math.max(Math.min(1_000, this.#withinMs), this.#endMs - performance.now());
  }

  /** Whom to ask, with the metadata for it. Throws at the end. */
  async begin() {
    for (;;) {
      this.#gateway = this.#gateways.current;
      try {
        await this.#gateway.connect();
        this.#metadata = await this.#gateways.tokens.metadata(this.#gateway);
        return [this.#gateway, this.#metadata];
      } catch (error) {
        await this.failed(error, { wasSent: false });
      }
    }
  }

  /** Resolves when it is time for the next attempt. Throws where that is of no use. */
  async failed(error, { wasSent = true } = {}) {
    if (error instanceof NotAuthenticated && wasSent && !this.#hasNewToken) {
      this.#hasNewToken = true;
      this.#gateways.tokens.forget(this.#metadata);
      return;
    }
    const isOver = !(error instanceof Unavailable || error instanceof Unknown);
    if (isOver || error.field === "identity.session") throw error;
    if (error instanceof Silent && this.#silences < SILENCES_MAX) {
      this.#silences += 1;
      this.#endMs += error.forMs;
    }
    this.mayHaveHappened ||= wasSent && error instanceof Unknown;
    this.#gateways.learn(error);
    this.#gateways.leave(this.#gateway);
    if (performance.now() >= this.#endMs) {
      const kind = this.#isChange && this.mayHaveHappened ? Unknown : Unavailable;
      throw new kind(`no gateway answered within ${this.#withinMs / 1000} s; the last one: ${error.message}`);
    }
    this.#failures += 1;
    if (this.#failures % this.#gateways.count === 0) {
      const leftMs = Math.max(0, this.#endMs - performance.now());
      await sleep(Math.min(1_000, 50 * this.#failures, leftMs)); // all of them, in a row
    }
  }
}

/** Messages of a stream. Throws where nothing comes for a while; 0: however long that is. */
export async function* messagesOf(call, address, silenceMs) {
  const messages = call[Symbol.asyncIterator]();
  const fail = () => call.destroy(new Silent(`${address} said nothing for ${silenceMs / 1000} s`, silenceMs));
  try {
    for (;;) {
      const timer = silenceMs ? setTimeout(fail, silenceMs) : undefined;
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
