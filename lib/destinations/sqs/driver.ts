import { type Driver } from "../driver.ts";
import { createEndpoint } from "./endpoint.ts";
import { readSqs, type SqsSecrets, toSqsMessage } from "./message.ts";

/** Sends events to a queue of Amazon SQS. */
export const sqsDriver: Driver<"sqs", SqsSecrets> = {
  read: readSqs,
  toMessage: toSqsMessage,
  // All queues of a region have the same origin.
  auditDetails: ({ url }) => ({ queueUrl: url }),
  describeSpan({ url }) {
    const queue = url.slice(url.lastIndexOf("/") + 1);
    return {
      name: `send ${queue}`,
      attributes: {
        "messaging.system.name": "aws.sqs",
        "messaging.operation.name": "send",
        "messaging.operation.type": "send",
        "messaging.destination.name": queue,
        "aws.sqs.queue.url": url,
      },
    };
  },
  createEndpoint,
};
