import crypto, { hash, randomBytes } from "node:crypto";
import http, { type IncomingMessage } from "node:http";
import https from "node:https";

import {
  checkSigningSecret,
  type Signing,
  type WebhookRequest,
  withQuery,
  withSignatures,
} from "../../sdk/deliveries/webhook-request.ts";
import { type ConsumedDelivery } from "../../sdk/index.ts";
import { networkErrorMessage } from "../command/failure.ts";
import { UsageError } from "../command/usage-error.ts";

/** Where and how `weir listen` posts events. */
export interface Target {
  readonly url: URL;
  readonly signings: readonly Signing[];
  /** Throws if a template's output is too large. */
  readonly encode: (event: ConsumedDelivery["message"]) => WebhookRequest;
  readonly headers: ReadonlyMap<string, string>;
  readonly userAgent: string;
  readonly timeoutMs: number;
  /** Accept any certificate. */
  readonly skipVerify: boolean;
}

/** The result of one request. It has a status and a response, or else an error. */
export interface Forwarded {
  readonly webhookId: string;
  readonly durationMs: number;
  readonly status?: number;
  /** The start of the response body. */
  readonly response?: string;
  readonly error?: string;
}

const SECRET_PREFIX = "whsec_";
const MAX_RESPONSE_BYTES = 4_096;
/** 64 KiB of headers, and room for the status line. */
const MAX_HEAD_BYTES = 65 * 1_024;

/** Parses --forward-to. The scheme defaults to http. */
export function parseTargetUrl(text: string): URL {
  const url = URL.parse(text.includes("://") ? text : `http://${text}`);
  // The URL parser would read a bare port or path as a host.
  if (url === null || !/^https?:$/.test(url.protocol) || /^(\d+(\/|$)|\/)/.test(text))
    throw new UsageError("--forward-to must be an http or https URL, such as http://localhost:3000/webhook.");
  if (url.username !== "" || url.password !== "")
    throw new UsageError("--forward-to must not contain credentials. Send them with --header-env.");
  return url;
}

/** Returns the given signing secret after checking it, or a new one. */
export function signingSecret(given: string | undefined): string {
  if (given === undefined) return SECRET_PREFIX + randomBytes(32).toString("base64");
  const problem = checkSigningSecret(given, "--secret");
  if (problem !== undefined) throw new UsageError(problem);
  return given;
}

/**
 * Signs an event and posts it once. Redirects are not followed. Never rejects.
 * `isSent` is false if the event could not be encoded.
 */
export async function forward(
  target: Target,
  delivery: ConsumedDelivery,
  stop: AbortSignal,
): Promise<Forwarded & { readonly isSent: boolean }> {
  const started = performance.now();
  const webhookId = `msg_${hash("sha256", delivery.name, "hex").slice(0, 32)}`;
  const timeout = AbortSignal.timeout(target.timeoutMs);
  let isSent = false;
  const ended = () => ({ webhookId, durationMs: Math.round(performance.now() - started), isSent });
  try {
    const request = sign(target.encode(delivery.message), webhookId, target);
    const url = new URL(withQuery(target.url.href, request.query));
    isSent = true;
    const response = await post({ ...target, url }, request, AbortSignal.any([stop, timeout]));
    const preview = await readStart(response);
    return { ...ended(), status: response.statusCode!, response: preview };
  } catch (error) {
    if (timeout.aborted) return { ...ended(), error: `No response within ${target.timeoutMs} ms.` };
    const reason = networkErrorMessage(error as Error);
    const isCertificate = /certificate|altnames/.test(reason) && !target.skipVerify;
    return {
      ...ended(),
      error: isCertificate ? `Untrusted certificate; try --skip-verify: ${reason}` : reason,
    };
  }
}

function sign(request: WebhookRequest, id: string, target: Target): WebhookRequest {
  const fixed = [["user-agent", target.userAgent] as const, ...target.headers];
  const fixedHeaders = new Map(fixed.map(([name, value]) => [name.toLowerCase(), value]));
  const posting = { id, now: Date.now(), url: target.url.href, fixedHeaders };
  const signed = withSignatures(
    { ...request, headers: Object.entries(request.headers) },
    target.signings,
    posting,
    crypto,
  );
  return { ...signed, headers: Object.fromEntries(signed.headers) };
}

/** Not fetch, which adds headers of its own. A development server restarts often, so no connection is reused. */
function post(
  target: Target,
  { headers, body }: WebhookRequest,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const options = {
    method: "POST",
    headers: { "user-agent": target.userAgent, ...headers, ...Object.fromEntries(target.headers) },
    agent: false,
    maxHeaderSize: MAX_HEAD_BYTES,
    rejectUnauthorized: !target.skipVerify,
    signal,
  };
  return new Promise((resolve, reject) => {
    (target.url.protocol === "https:" ? https : http)
      .request(target.url, options, resolve)
      .on("error", reject)
      .on("close", () => reject(new Error("The connection closed without a response.")))
      .end(body);
  });
}

async function readStart(response: IncomingMessage): Promise<string> {
  let start = Buffer.alloc(0);
  try {
    for await (const chunk of response) {
      start = Buffer.concat([start, chunk as Buffer]);
      if (start.length >= MAX_RESPONSE_BYTES) break;
    }
  } catch {
    // The status decides the outcome, however the body ends.
  }
  return start.toString("utf8", 0, MAX_RESPONSE_BYTES);
}
