import {
  create,
  createRegistry,
  type DescMessage,
  type MessageInitShape,
  type Registry,
} from "@bufbuild/protobuf";
import { anyPack } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError } from "@connectrpc/connect";
import { codeToHttpStatus, errorToJsonBytes } from "@connectrpc/connect/protocol-connect";
import { type Violation, type Reason, REASONS, type Result } from "#core/reason.ts";
import { summarizeViolations } from "#core/violations.ts";
import { BadRequestSchema, ErrorInfoSchema, RetryInfoSchema } from "#gen/google/rpc/error_details_pb.ts";
import { type Status, StatusSchema } from "#gen/google/rpc/status_pb.ts";
import { type HttpResponse } from "../http/exchange.ts";

interface Detail {
  readonly desc: DescMessage;
  readonly value: MessageInitShape<DescMessage>;
}

/** The message types used in error details. Writing a google.rpc.Status as JSON needs them. */
export const DETAIL_TYPES: Registry = createRegistry(ErrorInfoSchema, BadRequestSchema, RetryInfoSchema);

/**
 * JSON options for RPC messages. Unlike Connect's default, unknown fields and enum names are rejected: ignoring one
 * would acknowledge an event and lose part of it.
 */
export const JSON_OPTIONS: { readonly registry: Registry; readonly ignoreUnknownFields: false } = {
  registry: DETAIL_TYPES,
  ignoreUnknownFields: false,
};

/** The ErrorInfo.domain of every error. */
export const ERROR_DOMAIN = "weir";

/** The most violations listed in one error. If there are more, ErrorInfo.metadata.faults has the total. */
export const MAX_LISTED_VIOLATIONS = 64;
/**
 * The size limit for the listed violations. gRPC sends errors in trailers (details in base64, the message
 * percent-encoded), and its Java and C clients accept 8 KiB of trailers by default.
 */
const MAX_LISTED_BYTES = 2_500;

/** An expected failure of a request, as a value. This module converts it for each protocol. */
export interface Failure {
  readonly code: Code;
  readonly reason: Reason;
  /** Says what was wrong, where, and what to do. Never contains a payload or a token. */
  readonly message: string;
  /** The invalid fields, each with its full path. Becomes google.rpc.BadRequest. */
  readonly violations?: readonly Violation[];
  /** Machine-readable details. Becomes ErrorInfo.metadata. */
  readonly metadata?: Readonly<Record<string, string>>;
  /** Set if a retry can help: the minimum wait in milliseconds. Becomes google.rpc.RetryInfo and Retry-After. */
  readonly retryAfterMs?: number;
}

/** The codes of violations that are not INVALID_ARGUMENT. */
const CODES: Partial<Record<Reason, Code>> = {
  SOURCE_NOT_ALLOWED: Code.PermissionDenied,
  TIME_OUT_OF_WINDOW: Code.OutOfRange,
  STAGE_UNSUPPORTED: Code.Unimplemented,
};

/**
 * The failure for invalid input.
 *
 * @param path maps a violation's field to its full path in the request, such as "time" to "event.attributes.time".
 */
export function failureOf(
  violations: readonly [Violation, ...Violation[]],
  path: (field: string) => string = (field) => field,
): Failure {
  const summary = summarizeViolations(violations, path);
  return { code: CODES[summary.reason] ?? Code.InvalidArgument, ...summary };
}

/** Throws a ConnectError that lists the violations, if there are any. Their fields must be full paths. */
export function throwIfInvalid([violation, ...further]: readonly Violation[]): void {
  if (violation !== undefined) throw toConnectError(failureOf([violation, ...further]));
}

/** The error for one invalid field. */
export function invalidField(field: string, reason: Reason, description: string): ConnectError {
  return toConnectError(failureOf([{ field, reason, description }]));
}

/** Returns the value of a result, or throws a ConnectError that lists its violations. */
export function valueOf<T>(result: Result<T>): T {
  if (!result.ok) throw toConnectError(failureOf(result.violations));
  return result.value;
}

/** Converts a failure to the error that RPC handlers and HTTP routes throw. */
export function toConnectError(failure: Failure, cause?: unknown): ConnectError {
  return new ConnectError(failure.message, failure.code, headersOf(failure), detailsOf(failure), cause);
}

/** Converts a failure to a status inside a response, with the same code, message and details as the error. */
export function toStatus(failure: Failure): Status {
  const details = detailsOf(failure).map(({ desc, value }) => anyPack(desc, create(desc, value)));
  return create(StatusSchema, { code: failure.code, message: failure.message, details });
}

/** Converts an error to an HTTP response with Connect's JSON error body. */
export function toHttpResponse(error: ConnectError): HttpResponse & { readonly body: Uint8Array } {
  const headers: Record<string, string> = { "content-type": "application/json" };
  error.metadata.forEach((value, name) => {
    headers[name] = value;
  });
  return { status: httpStatusOf(error), headers, body: errorToJsonBytes(error, undefined) };
}

/** The error's reason, or undefined if it has none of Weir's. */
export function reasonOf(error: ConnectError): Reason | undefined {
  const reason = error.findDetails(ErrorInfoSchema)[0]?.reason;
  return REASONS.find((each) => each === reason);
}

/** Adds Weir's standard details to an error from connect-node, in place. */
export function addDetails(
  error: ConnectError,
  failure: Pick<Failure, "reason" | "metadata" | "retryAfterMs">,
): void {
  error.details.push(...detailsOf(failure));
}

/** The error for a body or message above the size limit, in bytes. */
export function messageTooLarge(limit: number, actual?: number): ConnectError {
  return toConnectError({
    code: Code.ResourceExhausted,
    reason: "MESSAGE_TOO_LARGE",
    message: `The message exceeds the limit of ${String(limit)} bytes.`,
    metadata: {
      limit: String(limit),
      unit: "bytes",
      ...(actual !== undefined && { actual: String(actual) }),
    },
  });
}

/** The error for an HTTP method that the path does not support. */
export function methodNotAllowed(method: string, allowed: readonly string[], advice?: string): ConnectError {
  const allow = allowed.join(", ");
  const error = toConnectError({
    code: Code.Unimplemented,
    reason: "METHOD_NOT_ALLOWED",
    message: `This path does not support ${method}. ${advice ?? `Use ${allow}.`}`,
    metadata: { allow },
  });
  error.metadata.set("allow", allow);
  return error;
}

function detailsOf({
  reason,
  metadata,
  violations = [],
  retryAfterMs,
}: Omit<Failure, "code" | "message">): Detail[] {
  const listed = listedViolations(violations);
  const counted = violations.length > listed.length ? { faults: String(violations.length) } : undefined;
  const info = { reason, domain: ERROR_DOMAIN, metadata: { ...metadata, ...counted } };
  const details: Detail[] = [{ desc: ErrorInfoSchema, value: info }];
  if (listed.length > 0) {
    const fieldViolations = listed.map(({ field, description, reason: cause }) => ({
      field,
      description,
      reason: cause,
    }));
    details.push({ desc: BadRequestSchema, value: { fieldViolations } });
  }
  if (retryAfterMs !== undefined) {
    const wait = Math.ceil(retryAfterMs);
    const retryDelay = {
      seconds: BigInt(Math.floor(wait / 1000)),
      nanos: (wait % 1000) * 1_000_000,
    };
    details.push({ desc: RetryInfoSchema, value: { retryDelay } });
  }
  return details;
}

/** The first violations that fit in an error, and always at least one. */
function listedViolations(violations: readonly Violation[]): readonly Violation[] {
  let bytes = 0;
  const end = violations.findIndex(({ field, description, reason }, index) => {
    bytes += Buffer.byteLength(field) + Buffer.byteLength(description) + reason.length;
    return index > 0 && bytes > MAX_LISTED_BYTES;
  });
  return violations.slice(0, Math.min(end < 0 ? violations.length : end, MAX_LISTED_VIOLATIONS));
}

/** Response headers that repeat the details for plain HTTP clients. */
function headersOf(failure: Failure): Record<string, string> {
  const headers: Record<string, string> = {};
  if (failure.retryAfterMs !== undefined)
    headers["retry-after"] = String(Math.ceil(failure.retryAfterMs / 1000));
  const challenge = challengeOf(failure);
  if (challenge !== undefined) headers["www-authenticate"] = challenge;
  return headers;
}

/** The WWW-Authenticate challenge (RFC 6750 section 3) for a missing token, an invalid one, or a missing scope. */
function challengeOf({ code, reason, metadata }: Failure): string | undefined {
  if (reason === "SCOPE_MISSING") {
    // An event type can have characters that the header does not allow in a scope.
    const scope = /^[!#-[\]-~]+$/.exec(metadata?.["scope"] ?? "")?.[0];
    return `Bearer realm="weir", error="insufficient_scope"${scope === undefined ? "" : `, scope="${scope}"`}`;
  }
  if (code !== Code.Unauthenticated) return undefined;
  return reason === "TOKEN_MISSING" ? 'Bearer realm="weir"' : 'Bearer realm="weir", error="invalid_token"';
}

/** Connect's HTTP status for the code, unless HTTP has a more specific one for the reason. */
function httpStatusOf(error: ConnectError): number {
  const reason = reasonOf(error);
  switch (reason) {
    case "TOO_LARGE":
    case "MESSAGE_TOO_LARGE":
      return 413;
    case "UNSUPPORTED_MEDIA_TYPE":
    case "UNKNOWN_MODE":
      return 415;
    case "METHOD_NOT_ALLOWED":
      return 405;
    default:
      return codeToHttpStatus(error.code);
  }
}
