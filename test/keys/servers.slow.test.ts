/** @module-tag kafka */
import { test, vi } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { createProxy } from "../support/postgres/fixture.ts";
import { createClients, httpRejectionOf, rejectionOf } from "../support/server/clients.ts";
import { createTestDatabase } from "../support/database.ts";
import { createApiKey, WITHOUT_JWT } from "../support/keys.ts";
import { startWeir } from "../support/weir.ts";
import { postEvent } from "../support/server/post-event.ts";

vi.setConfig({ testTimeout: 180_000 });
const PATIENT = { timeout: 90_000, interval: 250 };

test.concurrent("another server accepts a new key at once, records its use, and ends its stream after its deletion", async ({
  expect,
}) => {
  await using first = await startWeir({ eventLog: "postgres" });
  await using second = await startWeir({ eventLog: "postgres", databaseUrl: first.databaseUrl });
  const { apiKeys } = createClients(first.baseUrl, await first.token());
  const { secret } = await apiKeys.createApiKey({ apiKeyId: "reader", apiKey: { scopes: ["events.read"] } });
  await apiKeys.createApiKey({ apiKeyId: "unused", apiKey: { scopes: ["events.read"] } });

  const ended = rejectionOf(Array.fromAsync(createClients(second.baseUrl, secret).tail.tailEvents({})));
  await vi.waitFor(async () => {
    const listed = (await apiKeys.listApiKeys({})).apiKeys;
    expect(listed.map(({ lastUseTime }) => lastUseTime !== undefined)).toEqual([true, false]);
  }, PATIENT);
  await apiKeys.deleteApiKey({ name: "apiKeys/reader" });

  expect(await ended).toMatchObject({ reason: "TOKEN_INVALID" });
});

test.concurrent("without PostgreSQL, known keys only publish, others can retry, and a new server is not ready", async ({
  expect,
}) => {
  await using database = await createTestDatabase();
  await using proxy = await createProxy(database.url);
  const WEIR_METRICS_PORT = String(await freePort());
  await using weir = await startWeir({ databaseUrl: proxy.url, env: { ...WITHOUT_JWT, WEIR_METRICS_PORT } });
  const known = await createApiKey({ databaseUrl: database.url });
  // This call needs no database itself.
  const whoAmI = () => createClients(weir.baseUrl, known).apiKeys.getCurrentApiKey({});
  await whoAmI();

  await proxy.cut();
  const later = await createApiKey({ databaseUrl: database.url });
  const response = await postEvent(weir, later);
  expect(response.headers.get("retry-after")).toBe("1");
  expect(await httpRejectionOf(response)).toMatchObject({ status: 503, reason: "DATABASE_UNAVAILABLE" });
  expect(await rejectionOf(whoAmI())).toMatchObject({ reason: "DATABASE_UNAVAILABLE" });
  expect((await postEvent(weir, known)).status).toBe(200);
  expect((await fetch(`${weir.baseUrl}/readyz`)).status).toBe(200);
  const metrics = await fetch(`http://127.0.0.1:${WEIR_METRICS_PORT}/metrics`);
  expect(await metrics.text()).toMatch(/^weir_api_keys_age\w* \d/m);

  await using started = await startWeir({ databaseUrl: proxy.url, env: WITHOUT_JWT, until: "listening" });
  const ingest = async () => (await fetch(`${started.baseUrl}/readyz?service=weir.v1.IngestService`)).text();
  await vi.waitFor(async () => expect(await ingest()).toContain("no API key can be verified"), PATIENT);

  await proxy.restore();
  for (const server of [weir, started])
    await vi.waitFor(async () => expect((await postEvent(server, later)).status).toBe(200), PATIENT);
  await whoAmI();
});
