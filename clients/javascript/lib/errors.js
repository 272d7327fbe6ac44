// The errors that calls throw. All derive from `EdgeGatewayError`.
import { status as Code } from "@grpc/grpc-js";
import { fromBinary } from "@bufbuild/protobuf";
import { anyUnpack } from "@bufbuild/protobuf/wkt";
import { ErrorStatusSchema, FaultSchema, Reason } from "./generated/error_pb.js";

export class EdgeGatewayError extends Error {
  constructor(text, { field = "", found = "", expected = "" } = {}) {
    super(text);
    this.name = new.target.name;
    this.field = field;
    this.found = found;
    this.expected = expected;
  }
}
export class Invalid extends EdgeGatewayError {}
export class NotFound extends EdgeGatewayError {}
export class Changed extends EdgeGatewayError {}
export class Denied extends EdgeGatewayError {}
export class Full extends EdgeGatewayError {}
export class Unavailable extends EdgeGatewayError {}
export class Unknown extends EdgeGatewayError {}
export class Compacted extends EdgeGatewayError {}
/** The token has expired or is invalid. The client requests a new one before throwing this. */
export class NotAuthenticated extends Denied {}
/** A gateway accepted the call but did not respond in time: it is frozen, or the network is slow. */
export class Silent extends Unknown {}

const BY_REASON = new Map([
  [Reason.INVALID, Invalid],
  [Reason.NOT_FOUND, NotFound],
  [Reason.CHANGED, Changed],
  [Reason.DENIED, Denied],
  [Reason.FULL, Full],
  [Reason.UNAVAILABLE, Unavailable],
  [Reason.UNKNOWN, Unknown],
  [Reason.COMPACTED, Compacted],
]);
// For errors from gRPC itself, or from a peer that is not a gateway
const BY_CODE = new Map([
  [Code.INVALID_ARGUMENT, Invalid],
  [Code.UNIMPLEMENTED, Invalid],
  [Code.NOT_FOUND, NotFound],
  [Code.PERMISSION_DENIED, Denied],
  [Code.RESOURCE_EXHAUSTED, Full],
]);

/** Converts a gRPC error to an SDK error. It is `Unknown` if the request may have been applied. */
export function errorOf(error) {
  if (error instanceof EdgeGatewayError || typeof error.code !== "number") return error;
  const text = error.details || error.message;
  if (error.code === Code.UNAUTHENTICATED) return new NotAuthenticated(text);
  if (error.code === Code.DEADLINE_EXCEEDED) return new Silent(text);
  const [status] = error.metadata?.get("grpc-status-details-bin") ?? [];
  if (status) return errorOfStatus(fromBinary(ErrorStatusSchema, status));
  return new (BY_CODE.get(error.code) ?? Unknown)(text);
}

/** Converts a gateway's error status to an SDK error. */
export function errorOfStatus({ message, details }) {
  const fault = details.map((detail) => anyUnpack(detail, FaultSchema)).find(Boolean);
  return new (BY_REASON.get(fault?.reason) ?? Unknown)(message, fault);
}
