import { hash } from "node:crypto";
import { Code, ConnectError } from "@connectrpc/connect";
import { PROVIDERS } from "#core/signatures/providers.ts";
import { type HeaderOf } from "#core/signatures/signed-text.ts";
import { type Unverified } from "#core/signatures/verify.ts";
import { createFinder, deliveryIdOf, headersIn, readRequest } from "#core/sources/event.ts";
import { answerHandshake } from "#core/sources/handshake.ts";
import { keptQueryOf, MAX_QUERY_BYTES } from "#core/sources/kept.ts";
import { INBOUND_PATH, isSourceId, sourceName } from "#core/sources/name.ts";
import { abortable } from "../http/deadlines.ts";
import { type HttpResponse } from "../http/exchange.ts";
import { type HttpCall } from "../http/http-routes.ts";
import { type Admission } from "../ingest/admit.ts";
import { type DocumentedRoute } from "../openapi/routes.ts";
import { type Failure, reasonOf, toConnectError } from "../rpc/errors.ts";
import { type ActivityLog } from "./activity.ts";
import { type BodyBuffer, type BufferLimits, createBuffers } from "./buffers.ts";
import { answerOtherMethod, answerUnsigned, toResponse } from "./handshakes.ts";
import { type LoadedSource, type LoadedSources } from "./loaded.ts";
import { inboundDoc } from "./route-doc.ts";

/** Options of {@link createInboundRoute}. */
export interface InboundOptions {
  readonly sources: LoadedSources;
  readonly activity: ActivityLog;
  /** One that accepts events without a time. */
  readonly admission: Admission;
  readonly limits: BufferLimits;
  /** Begins the URL that a provider signs. A request's own Host and X-Forwarded-* could name another installation's. */
  readonly publicUrl?: string | undefined;
}

/** A request whose signature is valid. */
interface Verified {
  /** The source as it was when it verified the request. */
  readonly source: LoadedSource;
  readonly digest: string | undefined;
}

/** A body that is too large to keep is still verified up to this size, to account for it. GitHub sends up to 25 MB. */
const MAX_READ_BYTES = 32 * 1024 * 1024;
/** The rest of the time that a provider waits is left for the network. */
const SHARE_OF_WAIT = 0.8;
const SHORTEST_WAIT_SECONDS = Math.min(...Object.values(PROVIDERS).map(({ inbound }) => inbound.waitSeconds));

const NO_BODY = new Uint8Array();
const NO_TRACE = { traceParent: undefined, traceState: undefined };
// Slack would show a body to the user who typed a command.
const ACCEPTED: HttpResponse = { status: 200, headers: {}, body: "" };

/** POST /v1/inbound/{id}: verifies a provider's request, and publishes it. Whatever a source rejects is recorded. */
export function createInboundRoute({
  sources,
  activity,
  admission,
  limits,
  publicUrl,
}: InboundOptions): DocumentedRoute {
  const openBuffer = createBuffers(limits);

  async function findSource(id: string, signal: AbortSignal): Promise<LoadedSource> {
    // A source that is not in the copy may have been created a moment ago, on another server.
    const source = isSourceId(id)
      ? (sources.last?.get(id) ?? (await abortable(sources.reload(), signal).catch(cannotLoad)).get(id))
      : undefined;
    if (source !== undefined) return source;
    const message = "No source has this URL. It may have been deleted.";
    throw toConnectError({ code: Code.NotFound, reason: "SOURCE_NOT_FOUND", message });
  }

  function wholeBody(buffer: BodyBuffer): Uint8Array {
    if (buffer.size > limits.body) throw toConnectError(tooLarge(buffer.size, limits.body));
    if (!buffer.isWhole) throw toConnectError(NO_MEMORY);
    return buffer.bytes();
  }

  /** Reads the body into the buffer, and throws unless its signature is valid. */
  async function verify(
    source: LoadedSource,
    call: HttpCall,
    header: HeaderOf,
    buffer: BodyBuffer,
  ): Promise<Verified> {
    if (source.verify === undefined) throw toConnectError(KEY_MISSING);
    if (source.signsUrl && publicUrl === undefined) throw toConnectError(NO_PUBLIC_URL);
    const url = `${publicUrl}${call.path}${call.rawQuery && `?${call.rawQuery}`}`;
    const request = { method: "POST", url, header };
    const verification = source.verify(request);
    if ("reason" in verification) throw unauthenticated(verification);
    if (!/^(identity)?$/i.test(header("content-encoding") ?? "")) throw toConnectError(COMPRESSED);
    await call.readChunks(MAX_READ_BYTES, (chunk) => {
      verification.update(chunk);
      buffer.add(chunk);
    });
    const problem = verification.finish(() => wholeBody(buffer));
    if (problem === undefined) return { source, digest: verification.digest };

    // The secret may have been rotated a moment ago, on another server, and GitHub would not send the request again.
    if (problem.reason === "SIGNATURE_MISMATCH" && sources.current !== undefined) {
      const latest = (await abortable(sources.reload(), call.signal).catch(() => {}))?.get(source.id);
      const again = latest !== source && buffer.isWhole ? latest?.verify?.(request) : undefined;
      if (again !== undefined && !("reason" in again)) {
        again.update(buffer.bytes());
        if (again.finish(() => buffer.bytes()) === undefined)
          return { source: latest!, digest: again.digest };
      }
    }
    throw unauthenticated(problem);
  }

  async function publish(
    { source, digest }: Verified,
    { rawQuery: query, signal }: HttpCall,
    header: HeaderOf,
    buffer: BodyBuffer,
  ): Promise<HttpResponse> {
    const { inbound } = source;
    const body = wholeBody(buffer);
    const find = createFinder({ header, query, body }, source.readsArrays);
    const answer = answerHandshake(inbound, find, "signature", source.secretsFor?.({ header, digest }));
    if (answer !== undefined) return answered(source, toResponse(answer));
    const keptQuery = keptQueryOf(inbound, query);
    if (keptQuery.length > MAX_QUERY_BYTES) throw toConnectError(LONG_QUERY);
    const read = readRequest(source, { header, body, find, keptQuery }, sha256);
    const admitted = await admission.admit(
      {
        decoded: { ok: true, value: read.event },
        path: (field) => field,
        publisher: { principal: sourceName(source.id), sources: "any" },
        trace: NO_TRACE,
        protocol: "http",
      },
      signal,
    );
    if (!admitted.ok) {
      const { failure, detail } = admitted;
      throw toConnectError(
        failure.reason === "TOO_LARGE" ? tooLarge(buffer.size, limits.body) : failure,
        detail,
      );
    }
    activity.accepted(source.key, read.missing);
    return inbound.acknowledgement ? toResponse(inbound.acknowledgement) : ACCEPTED;
  }

  function answered({ key }: LoadedSource, response: HttpResponse): HttpResponse {
    activity.answeredHandshake(key);
    return response;
  }

  return {
    method: "POST",
    getsOtherMethods: true,
    path: `${INBOUND_PATH}*`,
    doc: inboundDoc,
    timeoutMs: (path) =>
      (sources.last?.get(idIn(path))?.inbound.waitSeconds ?? SHORTEST_WAIT_SECONDS) * 1_000 * SHARE_OF_WAIT,
    async handle(call) {
      const found = await findSource(idIn(call.path), call.signal);
      const header = headersIn(call.headers, found.inbound);
      const buffer = openBuffer(found.id);
      let verified: Verified | undefined;
      try {
        if (call.path.length > `${INBOUND_PATH}${found.id}/`.length) throw toConnectError(LONGER_PATH);
        if (call.method !== "POST") return answered(found, answerOtherMethod(found, call, header));
        verified = await verify(found, call, header, buffer).finally(() => buffer.release());
        return await publish(verified, call, header, buffer);
      } catch (error) {
        const cause = explain(error);
        // Anyone can send this handshake, so it does not count as a sign of the source's health.
        const answer =
          cause.reason === "SIGNATURE_MISSING" ? await answerUnsigned(found, call, header) : undefined;
        if (answer !== undefined) return answer;
        const { key, inbound } = verified?.source ?? found;
        const deliveryId = deliveryIdOf(inbound, { header, body: verified ? buffer.bytes() : NO_BODY });
        const rejection = { ...cause, deliveryId, verified: verified !== undefined };
        activity.rejected(key, rejection, verified?.digest);
        throw forSender(error);
      }
    },
  };
}

function idIn(path: string): string {
  return path.slice(INBOUND_PATH.length).split("/", 1)[0]!;
}

function sha256(data: string | Uint8Array): string {
  return hash("sha256", data);
}

const KEY_MISSING: Failure = {
  code: Code.Unavailable,
  reason: "SECRET_KEY_MISSING",
  message:
    "This server cannot decrypt the source's secret. Add the missing key to WEIR_SECRET_KEYS, or rotate the source's secret.",
  retryAfterMs: 60_000,
};

const NO_PUBLIC_URL: Failure = {
  code: Code.Unavailable,
  reason: "PUBLIC_URL_MISSING",
  message:
    "The provider signs the source's URL, which this server does not know. Set WEIR_PUBLIC_URL on every server.",
  retryAfterMs: 60_000,
};

// Senders differ in whether they sign before or after compressing, and a handler would get the bytes without the header.
const COMPRESSED: Failure = {
  code: Code.InvalidArgument,
  reason: "UNSUPPORTED_MEDIA_TYPE",
  message:
    "The request has a Content-Encoding, which sources do not support. Turn off the sender's compression.",
};

const LONGER_PATH: Failure = {
  code: Code.NotFound,
  reason: "NOT_FOUND",
  message: "The URL goes on after the source's id. Give the provider the source's URL as it is.",
};

const LONG_QUERY: Failure = {
  code: Code.InvalidArgument,
  reason: "TOO_LARGE",
  message: `The query parameters that the source keeps have more than ${MAX_QUERY_BYTES} bytes. Give the provider a shorter URL.`,
};

const NO_MEMORY: Failure = {
  code: Code.Unavailable,
  reason: "BODY_CAPACITY",
  message:
    "Too many bodies were arriving at once. Send the request again. If this goes on, raise WEIR_MAX_BODY_MEMORY.",
  retryAfterMs: 1_000,
};

function tooLarge(actual: number, limit: number): Failure {
  return {
    code: Code.InvalidArgument,
    reason: "TOO_LARGE",
    message: `The body has ${actual} bytes, and an event with its attributes may have ${limit} (WEIR_MAX_EVENT_SIZE).`,
    metadata: { limit: String(limit), actual: String(actual), unit: "bytes" },
  };
}

function cannotLoad(): never {
  const message = "The source cannot be looked up now. Retry later.";
  throw toConnectError({
    code: Code.Unavailable,
    reason: "DATABASE_UNAVAILABLE",
    message,
    retryAfterMs: 1_000,
  });
}

function unauthenticated(problem: Unverified): ConnectError {
  const error = toConnectError({ code: Code.Unauthenticated, ...problem });
  // A bearer token would not help.
  error.metadata.delete("www-authenticate");
  return error;
}

/** The sender is an outsider, so it is not told what is wrong with Weir, which can name hosts and settings. */
function forSender(error: unknown): unknown {
  if (!(error instanceof ConnectError) || error.code !== Code.Unavailable) return error;
  const message =
    "The request cannot be completed now. Send it again later. The source's list of rejections has the cause.";
  return Object.assign(new ConnectError(message, error.code, error.metadata), { details: error.details });
}

const MAX_CAUSE_LENGTH = 500;

/** For the errors whose own message is written for the caller of an API. */
const CAUSES: Partial<Record<Failure["reason"], string>> = {
  DEADLINE_EXCEEDED: "The body did not arrive within the time that the provider waits for an answer.",
  CANCELLED: "The connection ended before the whole body had arrived.",
  PRODUCER_UNAVAILABLE:
    "The event log was unavailable or too slow. Unless the provider retries by itself, have it send the request again.",
  PUBLISH_OUTCOME_UNKNOWN:
    "The event log did not confirm the event in time, but may have it. Sending the request again is safe, unless each request to this source is an event of its own.",
};

function explain(error: unknown): { readonly reason: Failure["reason"]; readonly likelyCause: string } {
  const reason = error instanceof ConnectError ? reasonOf(error) : undefined;
  if (reason === undefined) return { reason: "INTERNAL", likelyCause: "Weir failed. See the server's log." };
  const { rawMessage, cause } = error as ConnectError;
  const detail = typeof cause === "string" ? ` Cause: ${cause}.` : "";
  return { reason, likelyCause: `${CAUSES[reason] ?? rawMessage}${detail}`.slice(0, MAX_CAUSE_LENGTH) };
}
