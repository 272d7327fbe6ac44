// Why a call failed, as classes. All are `EdgeGatewayError`s.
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
/** The client asks for a new token before it says so. */
export class NotAuthenticated extends Denied {}
/** A gateway took the call and said nothing for a while: it stands still, or the line is slow. */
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
// Where what answered is no gateway, or gRPC itself
const BY_CODE = new Map([
  [Code.INVALID_ARGUMENT, Invalid],
  [Code.UNIMPLEMENTED, Invalid],
  [Code.NOT_FOUND, NotFound],
  [Code.PERMISSION_DENIED, Denied],
  [Code.RESOURCE_EXHAUSTED, Full],
]);

/** The class for what gRPC says. Where nobody knows whether it happened: `Unknown`. */
export function errorOf(failed) {
  if (failed instanceof EdgeGatewayError || typeof failed.code !== "number") return failed;
  const text = failed.details || failed.message;
  if (failed.code === Code.UNAUTHENTICATED) return new NotAuthenticated(text);
  if (failed.code === Code.DEADLINE_EXCEEDED) return new Silent(text);
  const [status] = failed.metadata?.get("grpc-status-details-bin") ?? [];
  if (status) return errorOfStatus(fromBinary(ErrorStatusSchema, status));
  return new (BY_CODE.get(failed.code) ?? Unknown)(text);
}

/** The same for what a gateway says itself. */
export function errorOfStatus({ message, details }) {
  const fault = details.map((detail) => anyUnpack(detail, FaultSchema)).find(Boolean);
  return new (BY_REASON.get(fault?.reason) ?? Unknown)(message, fault);
}
