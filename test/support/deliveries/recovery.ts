import { vi } from "vitest";

import { type Recovery, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";

import { type Clients } from "../server/clients.ts";

/** Waits until a recovery has completed, and returns it. */
export function untilCompleted(
  { deliveries }: Pick<Clients, "deliveries">,
  { name }: Pick<Recovery, "name">,
): Promise<Recovery> {
  const read = async (): Promise<Recovery> => {
    const recovery = (await deliveries.getRecovery({ name })).recovery!;
    if (recovery.state !== RecoveryState.COMPLETED)
      throw new Error(`${name} has not completed. ${recovery.error}`);
    return recovery;
  };
  return vi.waitFor(read, { timeout: 25_000, interval: 150 });
}
