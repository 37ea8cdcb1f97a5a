import { hash } from "node:crypto";

import { type DestinationMessage } from "#destinations/driver.ts";
import { type SendMessage } from "#destinations/sqs/request.ts";

import { type Received, type Receiver, type Respond, startReceiver } from "./receiver.ts";

type Queue = Omit<Extract<DestinationMessage, { case: "sqs" }>["value"], "$typeName">;

/** A destination with an access key, for a server that checks none. */
export function queueAt(queueUrl: string, rest: Queue = {}): DestinationMessage {
  const keys = { region: "eu-west-1", accessKeyId: "AKIAOFTHEQUEUE", secretAccessKey: "secret/of+the/queue" };
  return { case: "sqs", value: { queueUrl, ...keys, ...rest } };
}

export function messageOf({ body }: Received): SendMessage {
  return JSON.parse(String(body)) as SendMessage;
}

/** A receiver that confirms a message as SQS does if `respond` gives a 2xx status. Unlike a real queue, it can fail on demand. */
export function startStandIn(respond?: Respond): Promise<Receiver> {
  return startReceiver(respond, {
    eventIdOf: (body) => JSON.parse(JSON.parse(String(body)).MessageBody).id as string,
    answer(request, response, status) {
      if (status >= 300) return void response.writeHead(status).end();
      const MD5OfMessageBody = hash("md5", messageOf(request).MessageBody, "hex");
      response.end(JSON.stringify({ MD5OfMessageBody, MessageId: "1" }));
    },
  });
}
