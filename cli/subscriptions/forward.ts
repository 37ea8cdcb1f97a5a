import { createHmac, hash, randomBytes } from "node:crypto";

import { encodeWebhook, type WebhookFormat } from "../../sdk/deliveries.ts";
import { type ConsumedDelivery } from "../../sdk/index.ts";
import { networkErrorMessage } from "../command/failure.ts";
import { UsageError } from "../command/usage-error.ts";

/** Where and how `weir listen` posts events. */
export interface Target {
  readonly url: URL;
  readonly secret: string;
  readonly format: WebhookFormat;
  readonly headers: ReadonlyMap<string, string>;
  readonly timeoutMs: number;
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
  const key = keyOf(given);
  if (given === SECRET_PREFIX + key.toString("base64") && key.length >= 24) return given;
  throw new UsageError(
    "--secret must be whsec_ followed by at least 24 bytes in base64. Leave it out to get one.",
  );
}

/** Signs an event as in Standard Webhooks 1.0 and posts it once. Redirects are not followed. Never rejects. */
export async function forward(
  target: Target,
  delivery: ConsumedDelivery,
  stop: AbortSignal,
): Promise<Forwarded> {
  const started = performance.now();
  const webhookId = `msg_${hash("sha256", delivery.name, "hex").slice(0, 32)}`;
  const ended = (): Forwarded => ({ webhookId, durationMs: Math.round(performance.now() - started) });
  const { headers, body } = encodeWebhook(delivery.message, target.format);
  const timestamp = String(Math.floor(Date.now() / 1_000));
  const hmac = createHmac("sha256", keyOf(target.secret)).update(`${webhookId}.${timestamp}.`).update(body);
  const timeout = AbortSignal.timeout(target.timeoutMs);
  try {
    const response = await fetch(target.url, {
      method: "POST",
      headers: {
        "user-agent": "Weir",
        ...Object.fromEntries(target.headers),
        ...headers,
        "webhook-id": webhookId,
        "webhook-timestamp": timestamp,
        "webhook-signature": `v1,${hmac.digest("base64")}`,
      },
      body: Buffer.from(body),
      redirect: "manual",
      signal: AbortSignal.any([stop, timeout]),
    });
    const preview = await readStart(response);
    return { ...ended(), status: response.status, response: preview };
  } catch (error) {
    return {
      ...ended(),
      error: timeout.aborted
        ? `No response within ${target.timeoutMs} ms.`
        : networkErrorMessage(error as Error),
    };
  }
}

function keyOf(secret: string): Buffer {
  return Buffer.from(secret.slice(SECRET_PREFIX.length), "base64");
}

async function readStart({ body }: Response): Promise<string> {
  let start = Buffer.alloc(0);
  try {
    for await (const chunk of body ?? []) {
      start = Buffer.concat([start, chunk]);
      if (start.length >= MAX_RESPONSE_BYTES) break;
    }
  } catch {
    // The status decides the outcome, however the body ends.
  }
  return start.toString("utf8", 0, MAX_RESPONSE_BYTES);
}
