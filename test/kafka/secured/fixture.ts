import { afterAll, beforeAll } from "vitest";

import { type KafkaClientName } from "#event-log/kafka/client.ts";

import { type Broker, brokerConnection, openBroker } from "../../support/kafka/broker.ts";
import { type SecuredBroker, startSecuredBroker } from "./broker.ts";
import { type Suite } from "./logins.suite.ts";

/** Starts a secured broker before the file's tests, and stops it after them. */
export function useSecuredBroker(): Pick<Suite, "secured"> {
  let secured: SecuredBroker;
  beforeAll(async () => {
    secured = await startSecuredBroker();
  }, 120_000);
  afterAll(() => secured[Symbol.asyncDispose]());
  return {
    get secured() {
      return secured;
    },
  };
}

/** Connects a client to it for the tests of the enclosing group. */
export function useClient(shared: Pick<Suite, "secured">, client: KafkaClientName): Suite {
  let broker: Broker;
  beforeAll(async () => {
    broker = await openBroker(brokerConnection(shared.secured.address), client);
  });
  afterAll(() => broker[Symbol.asyncDispose]());
  return {
    client,
    get secured() {
      return shared.secured;
    },
    get broker() {
      return broker;
    },
  };
}
