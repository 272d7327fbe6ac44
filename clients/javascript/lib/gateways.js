// Connections to the gateways of a site, failover between them, and access tokens.
import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { checkServerIdentity } from "node:tls";
import { Client, Metadata, connectivityState as State, credentials } from "@grpc/grpc-js";
import { create, fromBinary } from "@bufbuild/protobuf";
import { ApplicationService, GetTokenRequestSchema } from "./generated/application_service_pb.js";
import { SharedWrites } from "./shared_writes.js";
import { Silent, Unavailable, Unknown, errorOf } from "./errors.js";
import { serialize } from "./limits.js";
import { after, resolvesWithin } from "./timers.js";

const PORT = 7410; // default port of a gateway
const GATEWAYS_MAX = 64; // maximum number of gateway addresses to remember
export const CONNECT_MS = 3_000; // connect timeout before another gateway is tried
const RENEW_AT = 0.8; // fraction of a token's lifetime
const OPTIONS = {
  "grpc.keepalive_time_ms": 10_000, // detects a frozen gateway
  "grpc.keepalive_timeout_ms": 5_000,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 2_000,
  "grpc.use_local_subchannel_pool": 1,
  "grpc.enable_retries": 0, // the SDK itself decides what may be retried
};

// On a slow line, a keep-alive waits behind the chunk that is being uploaded. Uploads therefore have a connection whose
// keep-alives may take long, and a new connection checks that the gateway responds.
const UPLOAD_OPTIONS = { ...OPTIONS, "grpc.keepalive_timeout_ms": 120_000 };
const PROBE_INTERVAL_MS = 5_000;
const PROBE_MS = 10_000;

/** The connections to one gateway, opened on first use. */
class Gateway {
  #client;
  #uploadCredentials;
  #uploadOptions;
  #uploads;
  #uploadSockets = new Set(); // of the uploads and their probes
  writes = new SharedWrites(this);

  constructor(address, roots, isDirect) {
    this.address = address;
    const isInsecure = roots === undefined && isLoopback(address);
    const route = isDirect ? { "grpc.enable_http_proxy": 0 } : {};
    const host = hostOf(address);
    const verification = {};
    if (!isInsecure && isIP(host)) {
      // Node.js rejects an IP address as the TLS server name. The certificate is still verified for that address.
      route["grpc.ssl_target_name_override"] = "gateway.invalid";
      verification.checkServerIdentity = (_name, certificate) => checkServerIdentity(host, certificate);
    }
    const security = isInsecure ? credentials.createInsecure() : credentials.createSsl(roots, null, null, verification);
    this.#client = new Client(address, security, { ...OPTIONS, ...route });
    this.#uploadOptions = { ...UPLOAD_OPTIONS, ...route };
    this.#uploadCredentials = trackingSockets(security, this.#uploadSockets);
    this.#uploads = new Client(address, this.#uploadCredentials, this.#uploadOptions);
  }

  /** Calls `fail` with an error if the gateway stops responding. Returns a function that ends the check. */
  failIfFrozen(fail) {
    let timer, second;
    const probe = async () => {
      second = new Client(this.address, this.#uploadCredentials, this.#uploadOptions);
      const isFrozen = await staysConnecting(second.getChannel(), PROBE_MS);
      if (!second) return; // the check has ended
      second.close();
      second = undefined;
      if (isFrozen) {
        fail(new Silent(`${this.address} did not respond to a new connection within ${seconds(PROBE_MS)} s`));
        this.#abortUploads();
      } else {
        timer = after(PROBE_INTERVAL_MS, probe);
      }
    };
    timer = after(PROBE_INTERVAL_MS, probe);
    return () => {
      clearTimeout(timer);
      second?.close();
      second = undefined;
    };
  }

  /** Resolves when the gateway is connected. Throws `Unavailable` on failure, in which case nothing was sent. */
  async connect(withinMs) {
    const channel = this.#client.getChannel();
    const end = Date.now() + withinMs;
    for (;;) {
      const state = channel.getConnectivityState(true);
      if (state === State.READY) return;
      if (state === State.TRANSIENT_FAILURE) {
        throw new Unavailable(`${this.address} cannot be reached: ${await this.#connectError(withinMs)}`);
      }
      const timedOut = await new Promise((resolve) => channel.watchConnectivityState(state, end, resolve));
      if (timedOut) throw new Unavailable(`${this.address} did not respond within ${seconds(withinMs)} s`);
    }
  }

  /** Returns why the gateway is unreachable, such as a wrong certificate. gRPC reports this only for a failed call. */
  async #connectError(withinMs) {
    try {
      const { getKeys } = ApplicationService.method;
      await this.call(getKeys, create(getKeys.input), new Metadata(), withinMs);
      return "the connection failed, but has since recovered";
    } catch (error) {
      return error.message;
    }
  }

  /** Calls a unary method. `request` is a message or its serialized bytes. */
  async call(method, request, metadata, timeoutMs) {
    const data = request instanceof Uint8Array ? request : serialize(method, request);
    try {
      return await new Promise((resolve, reject) => {
        this.#client.makeUnaryRequest(
          ...wire(method),
          data,
          metadata,
          { deadline: Date.now() + timeoutMs },
          (error, response) => (error ? reject(error) : resolve(response)),
        );
      });
    } catch (error) {
      throw errorOf(error);
    }
  }

  /** Calls a server-streaming method. Without `request`, opens an upload stream for serialized requests. */
  stream(method, metadata, request) {
    const call = request
      ? this.#client.makeServerStreamRequest(...wire(method), serialize(method, request), metadata)
      : this.#uploads.makeBidiStreamRequest(...wire(method), metadata);
    return call.on("error", () => {}); // the stream's reader receives the error
  }

  close() {
    this.#client.close();
    this.#uploads.close();
    this.#abortUploads();
  }

  /** Drops the data that the gateway has not read, which would keep Node.js from exiting. */
  #abortUploads() {
    for (const socket of this.#uploadSockets) socket.destroy();
  }
}

/**
 * Returns credentials that keep their open sockets in `sockets`.
 *
 * grpc-js closes a connection only after it has sent everything, and has no public way to abort one. This overrides the
 * method that its own credentials implement. If a later version no longer calls it, `sockets` stays empty.
 */
function trackingSockets(security, sockets) {
  const tracking = Object.create(security);
  tracking._createSecureConnector = (...parameters) => {
    const connector = security._createSecureConnector(...parameters);
    const connect = connector.connect.bind(connector);
    connector.connect = (socket) => {
      sockets.add(socket.once("close", () => sockets.delete(socket)));
      return connect(socket);
    };
    return connector;
  };
  return tracking;
}

/** Resolves to whether a new channel is neither accepted, refused nor closed within `withinMs`. */
async function staysConnecting(channel, withinMs) {
  const end = Date.now() + withinMs;
  for (;;) {
    const state = channel.getConnectivityState(true);
    if (state !== State.IDLE && state !== State.CONNECTING) return false;
    if (await new Promise((resolve) => channel.watchConnectivityState(state, end, resolve))) return true;
  }
}

function wire({ parent, name, output }) {
  const toBuffer = (data) => Buffer.from(data.buffer, data.byteOffset, data.length);
  return [`/${parent.typeName}/${name}`, toBuffer, (data) => fromBinary(output, data)];
}

export const seconds = (ms) => (ms / 1000).toFixed(1);

/** Holds the application's access token and renews it before it expires. */
class Tokens {
  #request;
  #metadata = new Metadata();
  #renewMs = 0;
  #endsMs = 0;
  #renewing = new Map(); // logins by gateway, so that a frozen gateway does not delay a login at another

  constructor(application, secret) {
    if (application) this.#request = create(GetTokenRequestSchema, { id: application, secret });
  }

  /** Resolves to the authorisation metadata for a call, logging in first if that is due. */
  async metadata(gateway, withinMs) {
    if (!this.#request || performance.now() < this.#renewMs) return this.#metadata;
    const isValid = () => performance.now() < this.#endsMs;
    if (isValid() && this.#renewing.size) return this.#metadata;
    if (!this.#renewing.has(gateway)) {
      const login = this.#renew(gateway).finally(() => this.#renewing.delete(gateway));
      this.#renewing.set(gateway, login);
    }
    if ((await resolvesWithin(this.#renewing.get(gateway), isValid() ? withinMs / 2 : withinMs)) || isValid()) {
      return this.#metadata;
    }
    throw new Unavailable(`${gateway.address} did not respond to a login within ${seconds(withinMs)} s`);
  }

  async #renew(gateway) {
    const startedMs = performance.now();
    let response;
    try {
      response = await gateway.call(ApplicationService.method.getToken, this.#request, new Metadata(), CONNECT_MS);
    } catch (error) {
      // Keep using the current token while it is still valid.
      if (startedMs < this.#endsMs && (error instanceof Unavailable || error instanceof Unknown)) return;
      throw error;
    }
    this.#metadata = new Metadata();
    this.#metadata.set("authorization", `Bearer ${response.token}`);
    const lifeMs = Number(response.expiresIn.seconds) * 1000;
    this.#renewMs = startedMs + RENEW_AT * lifeMs;
    this.#endsMs = startedMs + lifeMs;
  }

  /** Discards the token in `metadata`, which a gateway has rejected. */
  discard(metadata) {
    if (metadata === this.#metadata) this.#renewMs = this.#endsMs = 0;
  }
}

/** The list of a site's gateways. Requests go to the first one, and fail over to the next. */
export class Gateways {
  #gateways;
  #roots;
  #isDirect;
  #at = 0;
  isClosed = false;

  constructor(addresses, { application = "", secret = "", authority, direct = false }) {
    if (!addresses.length) throw new TypeError('found no address, expected one such as "10.0.0.11:7410"');
    if (Boolean(application) !== Boolean(secret)) {
      throw new TypeError("found only one of `application` and `secret`, expected both or neither");
    }
    this.#roots = authority === undefined ? undefined : rootsOf(authority);
    this.#isDirect = direct;
    this.#gateways = addresses.map((address) => new Gateway(addressOf(address), this.#roots, direct));
    this.tokens = new Tokens(application, secret);
  }

  get count() {
    return this.#gateways.length;
  }

  get current() {
    return this.#gateways[this.#at];
  }

  /** Returns the gateway that would be used after `steps` failures. */
  afterCurrent(steps) {
    return this.#gateways[(this.#at + steps) % this.count];
  }

  /** Sends the next requests to `gateway`, which has just responded. */
  prefer(gateway) {
    this.#at = this.#gateways.indexOf(gateway);
  }

  /** Fails over from `gateway` to the next one, if it is the current one. */
  failOver(gateway) {
    if (gateway === this.current) this.#at = (this.#at + 1) % this.count;
  }

  /** Adds the alternative addresses that a gateway lists in its error when it is taken out of service. */
  addAlternatives(error) {
    if (error.field !== "gateway") return;
    const addresses = new Set(this.#gateways.map((gateway) => gateway.address));
    for (const address of error.expected.split(", ")) {
      if (address && !addresses.has(address) && addresses.size < GATEWAYS_MAX) {
        addresses.add(address);
        this.#gateways.push(new Gateway(address, this.#roots, this.#isDirect));
      }
    }
  }

  close() {
    this.isClosed = true;
    for (const gateway of this.#gateways) gateway.close();
  }
}

/** Yields the messages of a stream. `nextTimeoutMs` returns the milliseconds to wait for the next one. */
export async function* messagesOf(call, address, nextTimeoutMs) {
  const messages = call[Symbol.asyncIterator]();
  try {
    for (;;) {
      const timeoutMs = nextTimeoutMs();
      const fail = () => call.destroy(new Silent(`no message from ${address} for ${seconds(timeoutMs)} s`));
      const timer = timeoutMs === Infinity ? undefined : after(timeoutMs, fail);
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

/** Returns the address as HOST:PORT, adding the default port if needed. Throws `TypeError` if it is invalid. */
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
  const pem = readFileSync(authority);
  if (pem.includes("-----BEGIN CERTIFICATE-----")) return pem;
  throw new TypeError(`${authority}: found no certificate, expected a PEM file such as authority.pem`);
}

function hostOf(address) {
  return address.replace(/:\d*$/, "").replace(/[[\]]/g, "");
}

/** Returns whether the gateway is on this machine. Such a gateway is reached without TLS if no authority was given. */
function isLoopback(address) {
  const host = hostOf(address);
  return host === "localhost" || host === "::1" || /^127\.\d+\.\d+\.\d+$/.test(host);
}
