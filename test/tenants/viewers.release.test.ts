import { expect, test } from "vitest";

import { createWeirClient } from "../../sdk/index.ts";
import { createClients } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { RELAXED_LIMITS } from "../support/relaxed-limits.ts";
import { createTenantClients } from "../support/tenants.ts";
import { startWeir } from "../support/weir.ts";
import { openTail } from "../support/server/tenant-installation.ts";

test("with the default limits, a thousand viewers of one tenant follow their own events at once", async () => {
  const env = Object.fromEntries(Object.keys(RELAXED_LIMITS).map((name) => [name, ""]));
  await using weir = await startWeir({ workers: true, env });
  const { eventTypes, ingest, tenants } = createClients(weir.baseUrl, await weir.token());
  await eventTypes.updateEventType({ eventType: { name: "eventTypes/order", public: true } });
  const users = Array.from({ length: 1_000 }, (_, at) => `u${at}`);
  const open = new Set<string>();
  const received = users.map(async (user) => {
    const { secret } = await tenants.createViewerToken({
      parent: "tenants/acme",
      filter: `ext.user = ${user}`,
    });
    const page = createWeirClient({ baseUrl: weir.baseUrl, token: secret });
    for await (const { id } of page.tail({ last: 10, onOpen: () => open.add(user) })) return id;
    return undefined;
  });
  await expect.poll(() => open.size, { timeout: 90_000 }).toBe(users.length);
  using own = await openTail(await createTenantClients(weir, "acme"));

  const events = users.map((user) => toMessage(sketch({ id: user, type: "order", tenant: "acme", user })));
  while (events.length > 0) await ingest.batchCreateEvents({ events: events.splice(0, 250) });

  expect(await Promise.all(received)).toEqual(users);
  await own.take(users.length);
}, 180_000);
