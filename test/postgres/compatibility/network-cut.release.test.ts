import { test } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { Client } from "#postgres-client/client.ts";
import { isOutOfSlots } from "#postgres/db/errors.ts";

import { startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { startReceiver } from "../../support/deliveries/receiver.ts";
import { createServiceFolder, NOT_DURABLE, startLocalPostgres } from "../../support/local-services.ts";
import { silentLogger } from "../../support/logger.ts";
import { startLossyLink } from "../../support/postgres/lossy-link.ts";
import { createOwnedDatabase, queryOnce } from "../../support/postgres/owned-database.ts";

/** What docs/reference/database.md promises. Weir's timers decide it, not the machine's speed. */
const RECOVERY = { timeout: 90_000, interval: 500 };

const ids = (prefix: string): string[] => Array.from({ length: 200 }, (_, index) => `${prefix}-${index}`);

test.concurrent.for([
  { name: "weir serve", serve: true },
  { name: "a server with a worker", serve: false },
])(
  "$name recovers from a silent cut during a COPY, with no free slot",
  { timeout: 240_000 },
  async ({ name, serve }, { expect }) => {
    await using stack = new AsyncDisposableStack();
    const { folder } = stack.adopt(createServiceFolder("weir-cut-"), ({ remove }) => remove());
    const postgres = await startLocalPostgres(folder, { ...NOT_DURABLE, max_connections: "25" });
    stack.defer(postgres.stop);
    const { url, superuserUrl } = await createOwnedDatabase({}, postgres.urlOf("postgres"));
    await migrate({ url, logger: silentLogger });
    const link = stack.use(await startLossyLink(url));
    const fixture = stack.use(
      await startDeliveryFixture({ databaseUrl: link.url, eventLog: "postgres", serve }),
    );
    const receiver = stack.use(await startReceiver());
    const hook = await fixture.webhook({ url: receiver.url });
    const received = (): number => new Set(receiver.requests.map(({ eventId }) => eventId)).size;
    await hook.publish(...ids("before"));
    await expect.poll(received).toBe(200);
    const takeFreeSlots = async (): Promise<never> => {
      for (;;) stack.adopt(await new Client({ connectionString: url }).connect(), (client) => client.end());
    };
    await expect(takeFreeSlots()).rejects.toSatisfy(isOutOfSlots);

    const cut = link.cutAfter("PGCOPY");
    // They are in the log by the time of the cut, but no receipt can say that they are stored.
    const interrupted = hook.publish(...ids("during")).catch(() => {});
    const dead = `select query from pg_stat_activity where client_port in (${(await cut).join()})`;
    const cutTime = performance.now();
    await expect
      .poll(() => queryOnce(superuserUrl, dead))
      .toContainEqual({ query: expect.stringMatching(/^copy/) });

    await Promise.all([
      expect.poll(() => queryOnce(superuserUrl, dead), RECOVERY).toEqual([]),
      expect.poll(() => hook.publish("after"), RECOVERY).toBeUndefined(),
      expect.poll(received, RECOVERY).toBe(401),
      interrupted,
    ]);
    process.stderr.write(
      `  ${name} recovered after ${Math.round((performance.now() - cutTime) / 1_000)} s\n`,
    );
  },
);
