import { Admin } from "@platformatic/kafka";
import type { alterClientQuotasV1 } from "@platformatic/kafka/apis";
import { vi } from "vitest";

/** Limits how many bytes a second the clients with this id may read, until the result is disposed of. */
export async function limitReads(brokers: string, clientId: string, rate: number): Promise<AsyncDisposable> {
  const admin = new Admin({ clientId: "weir-test", bootstrapBrokers: brokers.split(",") });
  const [entityType, key] = ["client-id", "consumer_byte_rate"] as const;
  const alter = (operation: alterClientQuotasV1.AlterClientQuotasRequestOp): Promise<unknown> =>
    admin.alterClientQuotas({
      entries: [{ entities: [{ entityType, entityName: clientId }], ops: [operation] }],
    });
  await alter({ key, value: rate, remove: false });
  // The broker applies the quota shortly after the controller has acknowledged it.
  const components = [{ entityType, matchType: 0 as const, match: clientId }];
  await vi.waitUntil(async () => (await admin.describeClientQuotas({ components })).length > 0, 20_000);
  return {
    async [Symbol.asyncDispose]() {
      await alter({ key, remove: true });
      await admin.close();
    },
  };
}
