import { startReceiver } from "../support/deliveries/receiver.ts";
import { testDestination } from "./conformance.suite.ts";

testDestination({
  startReceiver,
  at: (url, { credential, ...limits } = {}) => ({
    case: "webhook",
    value: { url, headers: credential === undefined ? {} : { "X-Key": credential }, ...limits },
  }),
  contentOf: ({ body, headers }) => ({ event: String(body), webhookId: headers["webhook-id"] }),
});
