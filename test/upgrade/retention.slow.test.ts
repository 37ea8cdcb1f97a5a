import { expect, it } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { freePort } from "../../dev/process/ports.ts";
import { createClients } from "../server/clients.ts";
import { sql } from "../server/dead-letters/poison.ts";
import { sketch, toMessage } from "../server/events.ts";
import { silentLogger } from "../support/logger.ts";
import { startWeir } from "../support/weir.ts";
import { checkOutReleased, RELEASES } from "./released.ts";

it("0.2.0 stays ready beside daily partitions, and stores and finds events in them", async () => {
  using released = await checkOutReleased(RELEASES["0.2.0"]);
  await using old = await startWeir({ root: released.root });
  await migrate({ url: old.databaseUrl, logger: silentLogger, retention: { months: 0, days: 7 } });
  // A worker is ready only once it has created the partitions that it misses.
  const port = await freePort();
  await old.startWorker({ WEIR_WORKER_ROLES: "persist,maintain", WEIR_WORKERS_PORT: String(port) });
  const readiness = async (): Promise<unknown> => (await fetch(`http://127.0.0.1:${port}/readyz`)).json();
  await expect.poll(readiness, { timeout: 60_000 }).toMatchObject({ status: "ready" });
  const { ingest, search } = createClients(old.baseUrl, await old.token());
  for (const days of [3, 2]) {
    const time = new Date(Date.now() - days * 86_400_000).toISOString();
    await ingest.createEvent({ event: toMessage(sketch({ time })), waitFor: Stage.STORED });
  }
  const daily = { name: expect.stringMatching(/^events\.event_\d{4}_\d\d_\d\d$/) as string };
  expect(await sql(old, "select distinct tableoid::regclass::text as name from events.event")).toEqual([
    daily,
    daily,
  ]);
  expect((await search.searchEvents({ filter: 'type = "com.example.tested"' })).events).toHaveLength(2);
}, 180_000);
