import { hash } from "node:crypto";

import { retriedStatuses, type RetryPolicy } from "#core/subscriptions/subscription.ts";

import { startAttempt } from "../attempt.ts";
import { type Endpoint, type Outbound } from "../driver.ts";
import { createRedactor } from "../redaction.ts";
import { type PlainSqs } from "./message.ts";
import { MAX_MESSAGE_BYTES, sizeOf, toSendMessage, toSignedRequest } from "./request.ts";
import { classifySqsResponse } from "./response.ts";

/** Sends each event as one message. A tenant is not sent the producer's trace context. */
export function createEndpoint(
  { destination, secrets: { secretAccessKey = "" } }: PlainSqs,
  { client, tenant }: Outbound,
  retry: RetryPolicy,
): Endpoint {
  const retryStatuses = retriedStatuses(retry);
  const redact = createRedactor([destination.accessKeyId, secretAccessKey]);

  return (id, { event, traceParent }) => {
    const attempt = startAttempt();
    const message = toSendMessage(destination.url, id, event, tenant === undefined ? traceParent : undefined);
    const size = sizeOf(message);
    if (size > MAX_MESSAGE_BYTES)
      return attempt.reject(
        `The message for this event has ${size} bytes, and SQS takes at most ${MAX_MESSAGE_BYTES}, so it is not sent.`,
      );
    const digest = hash("md5", message.MessageBody, "hex");
    const { result, abort } = client.request(toSignedRequest(message, destination, secretAccessKey));
    const sent = result.then((response) => {
      const { error, ...outcome } = classifySqsResponse(response, digest, retryStatuses, Date.now());
      return attempt.end({ ...redact(response), ...(error && { error }) }, outcome);
    });
    return { result: sent, abort };
  };
}
