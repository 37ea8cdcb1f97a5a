import { hash } from "node:crypto";
// @ts-expect-error It has no type declarations.
import aws4 from "aws4";

import { toStructuredJson } from "#core/cloudevents/structured-json.ts";
import { type CloudEvent } from "#core/event.ts";
import { partitionKey } from "#core/partition-key.ts";
import { type SqsDestination } from "#core/subscriptions/subscription.ts";

import { type HttpRequest, USER_AGENT } from "../http-client.ts";

/** The parameters of SendMessage, in the JSON protocol of SQS. */
export interface SendMessage {
  readonly QueueUrl: string;
  readonly MessageBody: string;
  readonly MessageAttributes: Readonly<
    Record<string, { readonly DataType: string; readonly StringValue: string }>
  >;
  readonly MessageGroupId?: string;
  readonly MessageDeduplicationId?: string;
}

/** It reads keys from the environment only if it is given no `credentials`, which this type rules out. */
const { sign } = aws4 as {
  readonly sign: (
    request: object,
    credentials: { readonly accessKeyId: string; readonly secretAccessKey: string },
  ) => { readonly headers: Readonly<Record<string, string>> };
};

/** The most that SQS takes, counted as by {@link sizeOf}. A queue can have a lower limit. */
export const MAX_MESSAGE_BYTES = 1_048_576;

const GROUP_ID = /^[!-~]{1,128}$/;
/** Of the characters that SQS rejects or replaces, JSON text can hold only these, and only inside a string. */
const FORBIDDEN = /[\ufffe\uffff]/g;

/** The message for an event. Its body is the structured JSON, with an escape for each character that SQS forbids. */
export function toSendMessage(
  queueUrl: string,
  webhookId: string,
  event: CloudEvent,
  traceParent: string | undefined,
): SendMessage {
  return {
    QueueUrl: queueUrl,
    MessageBody: toStructuredJson(event).replace(
      FORBIDDEN,
      (each) => `\\u${each.charCodeAt(0).toString(16)}`,
    ),
    MessageAttributes: {
      "webhook-id": { DataType: "String", StringValue: webhookId },
      ...(traceParent && { traceparent: { DataType: "String", StringValue: traceParent } }),
    },
    ...(queueUrl.endsWith(".fifo") && { MessageGroupId: groupOf(event), MessageDeduplicationId: webhookId }),
  };
}

function groupOf(event: CloudEvent): string {
  const key = partitionKey(event);
  return GROUP_ID.test(key) ? key : hash("sha256", key, "hex");
}

/** The bytes of a message's body, and of the names, types and values of its attributes. */
export function sizeOf({ MessageBody, MessageAttributes }: SendMessage): number {
  return Object.entries(MessageAttributes).reduce(
    (sum, [name, { DataType, StringValue }]) => sum + Buffer.byteLength(name + DataType + StringValue),
    Buffer.byteLength(MessageBody),
  );
}

/** The request that sends a message, to the origin of the queue's URL and with Signature Version 4. */
export function toSignedRequest(
  message: SendMessage,
  { url, region, accessKeyId, timeoutMs }: SqsDestination,
  secretAccessKey: string,
): HttpRequest {
  const { origin, host } = new URL(url);
  const body = Buffer.from(JSON.stringify(message));
  const headers = {
    "content-type": "application/x-amz-json-1.0",
    "x-amz-target": "AmazonSQS.SendMessage",
    "user-agent": USER_AGENT,
  };
  const signed = sign(
    { service: "sqs", region, method: "POST", host, path: "/", headers, body },
    { accessKeyId, secretAccessKey },
  );
  // The client adds these two itself, with the values that were signed.
  const rest = Object.entries(signed.headers).filter(([name]) => !/^(host|content-length)$/i.test(name));
  return { method: "POST", url: `${origin}/`, headers: rest.flat(), body, timeoutMs };
}
