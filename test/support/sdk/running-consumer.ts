import { expect, vi } from "vitest";

import { ConsumerState, createWeirAdminClient } from "../../../sdk/admin.ts";
import { type Weir } from "../weir.ts";

/** Waits until a worker has joined the consumer group, so that its start-up does not count against a call's deadline. */
export async function untilConsuming(weir: Weir): Promise<void> {
  const { consumers } = createWeirAdminClient({ baseUrl: weir.baseUrl, token: await weir.token() });
  await vi.waitFor(
    async () =>
      expect((await consumers.listConsumers({})).consumers).toMatchObject([
        { observedState: ConsumerState.RUNNING },
      ]),
    { timeout: 60_000, interval: 100 },
  );
}
