import { testDestination } from "./conformance.suite.ts";
import { messageOf, queueAt, startStandIn } from "../support/deliveries/sqs-stand-in.ts";

testDestination({
  startReceiver: startStandIn,
  at: (url, { credential, ...limits } = {}) =>
    queueAt(url, { ...(credential !== undefined && { secretAccessKey: credential }), ...limits }),
  contentOf(request) {
    const { MessageBody, MessageAttributes } = messageOf(request);
    return { event: MessageBody, webhookId: MessageAttributes["webhook-id"]?.StringValue };
  },
});
