import { type AttemptOutcome } from "#core/deliveries/delivery.ts";
import { classifyResponse, type HttpOutcome } from "#core/deliveries/http-outcome.ts";

import { type HttpResult } from "../http-client.ts";

/** What a response of SQS means for its delivery. */
export interface SqsOutcome extends HttpOutcome {
  /** Why it failed, if that is known. It quotes nothing from the response, which can echo the payload. */
  readonly error?: string | undefined;
}

/** SQS does not say how long to wait. The circuit lengthens each further pause. */
const PAUSE_MS = 1_000;

/** SQS's error codes, without the suffix "Exception" that some of them have in one of its protocols. */
const ERRORS: readonly {
  readonly codes: RegExp;
  readonly outcome: AttemptOutcome;
  readonly error: string;
}[] = [
  {
    codes: /Throttl|^RequestLimitExceeded$/,
    outcome: "THROTTLED",
    error: "SQS is throttling requests.",
  },
  {
    codes: /^(InvalidMessageContents|InvalidParameterValue)$/,
    outcome: "REJECTED",
    error: "SQS rejected the message. It may be over the queue's maximum message size.",
  },
  {
    codes: /^QueueDoesNotExist$|NonExistentQueue$/,
    outcome: "RETRYABLE",
    error: "The queue does not exist. Check its URL, or create it.",
  },
  {
    codes:
      /^(InvalidClientTokenId|UnrecognizedClient|InvalidAccessKeyId|SignatureDoesNotMatch|InvalidSignature)$/,
    outcome: "RETRYABLE",
    error: "SQS did not accept the signature. Check the access key, its secret and the region.",
  },
  {
    codes: /^AccessDenied$/,
    outcome: "RETRYABLE",
    error: "The access key may not send to the queue. Allow it sqs:SendMessage.",
  },
  {
    codes: /^kms/i,
    outcome: "RETRYABLE",
    error: "SQS cannot use the queue's KMS key. Check that key, and who may use it.",
  },
];

/**
 * Classifies the response to SendMessage. SQS gives 400 or 403 for almost every error, so the error's code decides. Only
 * an error about the message itself is permanent, and only the message's digest proves that the queue has it.
 *
 * @param digest the MD5 of the message's body, in hex.
 */
export function classifySqsResponse(
  { status, headers, preview = "" }: HttpResult,
  digest: string,
  retryStatuses: readonly number[],
  now: number,
): SqsOutcome {
  if (status === undefined) return { outcome: "RETRYABLE" };
  const byStatus = classifyResponse({ status, retryAfter: headers?.["retry-after"] }, [status], now);
  if (byStatus.outcome === "SUCCEEDED") {
    if (memberOf(preview, "MD5OfMessageBody") === digest) return byStatus;
    return {
      outcome: "RETRYABLE",
      error:
        "The response does not confirm the message with its digest. Check that the URL is an SQS queue's.",
    };
  }
  const code = codeOf(preview);
  const known = ERRORS.find(({ codes }) => codes.test(code));
  if (known === undefined) return byStatus;
  const { outcome } = known;
  if (outcome === "THROTTLED")
    return { outcome, retryAfterMs: byStatus.retryAfterMs ?? PAUSE_MS, error: known.error };
  const isPermanent = outcome === "REJECTED" && status === 400 && !retryStatuses.includes(status);
  return { ...(isPermanent ? { outcome } : byStatus), error: known.error };
}

/** `__type` is like "com.amazonaws.sqs#QueueDoesNotExist". Some errors come as XML, whatever the request's protocol. */
function codeOf(body: string): string {
  const code = memberOf(body, "__type")?.split("#").at(-1) ?? /<Code>([\w.]+)<\/Code>/.exec(body)?.[1] ?? "";
  return code.replace(/Exception$/, "");
}

/** A string in a JSON object. This does not parse the body, because a long one is cut off. */
function memberOf(body: string, name: string): string | undefined {
  return new RegExp(String.raw`(?<!\\)"${name}"\s*:\s*"([^"]*)"`).exec(body)?.[1];
}
