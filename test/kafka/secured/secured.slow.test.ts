import { afterAll, beforeAll, describe } from "vitest";

import { type Broker, brokerConnection, CLIENTS, openBroker } from "../broker.ts";
import { type SecuredBroker, startSecuredBroker } from "./broker.ts";
import { describeLeastRights } from "./least-rights.ts";
import { describeLogins, type Suite } from "./logins.ts";
import { describeRestrictions } from "./restrictions.ts";

let secured: SecuredBroker;
beforeAll(async () => {
  secured = await startSecuredBroker();
}, 120_000);
afterAll(() => secured[Symbol.asyncDispose]());

describe.each(CLIENTS)("%s", (client) => {
  let broker: Broker;
  beforeAll(async () => {
    broker = await openBroker(brokerConnection(secured.address), client);
  });
  afterAll(() => broker[Symbol.asyncDispose]());

  const suite: Suite = {
    client,
    get secured() {
      return secured;
    },
    get broker() {
      return broker;
    },
  };
  describeLogins(suite);
  describeRestrictions(suite);
  // The modes do not depend on the client, so one run of each covers both.
  describeLeastRights(suite, client === "kafkajs" ? "verify" : "manage");
});
