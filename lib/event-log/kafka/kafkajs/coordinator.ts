import { isDenial } from "../errors.ts";

/** The part of kafkajs' cluster class that finds a group's coordinator. */
export interface CoordinatorFinder {
  findGroupCoordinatorMetadata: (group: object) => Promise<unknown>;
  readonly brokerPool: {
    withBroker(ask: (on: { readonly broker: AskedBroker }) => Promise<unknown>): Promise<unknown>;
  };
}

interface AskedBroker {
  findGroupCoordinator(group: object): Promise<unknown>;
}

/** Upstream drops the brokers' errors, so a missing permission would look like an outage. This patch asks once more. */
export function keepGroupDenials(prototype: CoordinatorFinder): void {
  const find = prototype.findGroupCoordinatorMetadata;
  prototype.findGroupCoordinatorMetadata = function (group) {
    return find.call(this, group).catch(async (error: Error) => {
      if (error.name !== "KafkaJSGroupCoordinatorNotFound") throw error;
      const answer = await this.brokerPool.withBroker(({ broker }) =>
        broker.findGroupCoordinator(group).catch((reason: unknown) => reason),
      );
      throw isDenial(answer) ? answer : error;
    });
  };
}
