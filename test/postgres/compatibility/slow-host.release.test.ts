import { once } from "node:events";
import { chownSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, test, vi } from "vitest";

import { migrate } from "#event-store/setup.ts";

import { postgresOwner } from "../../../dev/database/owner.ts";
import { createWeirClient } from "../../../sdk/index.ts";
import { readStatus } from "../../support/cli/status.ts";
import { millis, startDeliveryFixture } from "../../support/deliveries/fixture.ts";
import { createCertificate } from "../../support/certificate.ts";
import { createServiceFolder, NOT_DURABLE, startLocalPostgres } from "../../support/local-services.ts";
import { silentLogger } from "../../support/logger.ts";
import { RELAXED_LIMITS } from "../../support/relaxed-limits.ts";
import { type LossyLink, startLossyLink } from "../../support/postgres/lossy-link.ts";
import { createOwnedDatabase, queryOnce } from "../../support/postgres/owned-database.ts";
import { EXPECTED_ROUND_TRIP, runRoundTrip } from "./round-trip.ts";

vi.setConfig({ testTimeout: 280_000 });
const SOON = { timeout: 60_000, interval: 500 };
const HEALTHY = { code: 0, problems: {} };

const resources = new AsyncDisposableStack();
const { certificate, key } = createCertificate();
let adminUrl: string;

beforeAll(async () => {
  const { folder } = resources.adopt(createServiceFolder("weir-slow-host-"), ({ remove }) => remove());
  const [file, owner] = [join(folder, "server.pem"), postgresOwner()];
  writeFileSync(file, `${certificate}${key}`, { mode: 0o600 });
  if (owner !== undefined) chownSync(file, owner.uid, owner.gid);
  const postgres = await startLocalPostgres(folder, {
    ...NOT_DURABLE,
    ssl: "on",
    ssl_cert_file: file,
    ssl_key_file: file,
  });
  resources.defer(postgres.stop);
  adminUrl = postgres.urlOf("postgres");
});
afterAll(() => resources.disposeAsync());

/** Starts `weir serve` with a pull subscription. It reaches its database with TLS, through a link with these delays. */
async function startHost(stack: AsyncDisposableStack, delays: Partial<LossyLink> = {}) {
  const { name, url } = await createOwnedDatabase({}, adminUrl);
  await migrate({ url, logger: silentLogger });
  const link = Object.assign(stack.use(await startLossyLink(url)), delays);
  const defaults = [...Object.keys(RELAXED_LIMITS), "WEIR_TOPIC_EVENTS_PARTITIONS"].map(
    (each) => [each, ""] as const,
  );
  const env = { ...Object.fromEntries(defaults), WEIR_DATABASE_CA: certificate };
  const fixture = stack.use(
    await startDeliveryFixture({
      databaseUrl: link.url,
      eventLog: "postgres",
      serve: true,
      workers: false,
      env,
    }),
  );
  const queue = await fixture.pull();
  return {
    link,
    queue,
    fixture,
    weir: fixture.weir,
    alterRole: (change: string) => queryOnce(adminUrl, `alter role ${name} ${change.replace("NAME", name)}`),
    endSessions: () =>
      queryOnce(adminUrl, `select pg_terminate_backend(pid) from pg_stat_activity where usename = '${name}'`),
    /** Publishes an event, and returns the ids of the events that the next pull gets. */
    async deliver(id: string): Promise<string[]> {
      await vi.waitFor(() => queue.publish(id), SOON);
      const [{ deliveries: service }, subscription] = [fixture.clients, queue.name];
      const { deliveries } = await service.pullDeliveries({ subscription, wait: millis(20_000) });
      await service.ackDeliveries({ subscription, ackIds: deliveries.map(({ ackId }) => ackId) });
      return deliveries.map(({ event }) => event!.cloudEvent!.id);
    },
  };
}

test.concurrent.for([{ roundTripMs: 200 }, { loginDelayMs: 4_000 }])(
  "with %j, Weir starts, delivers and is healthy, also after its connections were replaced",
  async (delays, { expect }) => {
    await using stack = new AsyncDisposableStack();
    const host = await startHost(stack, delays);
    const startLines = host.weir.log().length;
    await using receiver = createServer((_, response) => response.end()).listen(0, "127.0.0.1");
    await once(receiver, "listening");
    const webhook = await host.fixture.webhook({
      url: `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`,
    });
    await webhook.publish("pushed");
    await webhook.until("pushed", "DELIVERED");
    expect(await host.deliver("first")).toEqual(["first"]);
    await expect.poll(() => readStatus(host.weir), SOON).toEqual(HEALTHY);
    expect(
      host.weir
        .log()
        .slice(startLines)
        .filter(({ level }) => level === "warn" || level === "error"),
    ).toEqual([]);

    await host.endSessions();
    expect(await host.deliver("second")).toEqual(["second"]);
    await expect.poll(() => readStatus(host.weir), SOON).toEqual(HEALTHY);
  },
);

test.concurrent("with round trips of 200 ms, Weir stays healthy with a producer, a consumer and a tail", async ({
  expect,
}) => {
  await using stack = new AsyncDisposableStack();
  const { weir, queue } = await startHost(stack, { roundTripMs: 200 });
  await expect.poll(() => readStatus(weir), SOON).toEqual(HEALTHY);
  const client = createWeirClient({ baseUrl: weir.baseUrl, token: () => weir.token() });
  const [consumed, tailed] = [new Set<string>(), new Set<string>()];
  const stop = new AbortController();
  const { signal } = stop;
  async function follow(): Promise<void> {
    for await (const { id } of client.tail({ filter: `source = "${queue.source}"`, last: 100, signal }))
      tailed.add(id);
  }
  const readers = Promise.allSettled([
    follow(),
    client.consume(queue.name, ({ id }) => void consumed.add(id), { signal }),
  ]);
  stack.defer(async () => {
    stop.abort();
    await readers;
  });

  // Long enough for a whole round of the server's own checks, which compete with those of `weir status`.
  const seconds = 70;
  await Promise.all(
    Array.from({ length: seconds }, async (_, second) => {
      await sleep(second * 1_000, undefined, { signal });
      await client.publish({ source: queue.source, type: "com.example.tick" });
      expect(await (await fetch(`${weir.baseUrl}/statusz`)).json()).toEqual({ status: "ok" });
      if (second % 20 === 10) expect(await readStatus(weir)).toEqual(HEALTHY);
    }),
  );
  await expect.poll(() => [consumed.size, tailed.size], SOON).toEqual([seconds, seconds]);
});

test.concurrent.for([
  ["password 'wrong'", "password 'NAME'"],
  ["set default_transaction_read_only = on", "reset default_transaction_read_only"],
] as const)(
  "after `alter role %s`, Weir logs in at most once a second, and recovers",
  async ([fault, repair], { expect }) => {
    await using stack = new AsyncDisposableStack();
    const host = await startHost(stack);
    await host.alterRole(fault);
    await host.endSessions();
    host.link.logins = 0;
    await sleep(60_000);
    expect(host.link.logins).toBeLessThanOrEqual(60);
    await host.alterRole(repair);
    expect(await host.deliver("first")).toEqual(["first"]);
  },
);

test("the manual's temporary role for rotating a password can run Weir, and owns nothing afterwards", async ({
  expect,
}) => {
  const { name, url } = await createOwnedDatabase({}, adminUrl);
  await queryOnce(
    adminUrl,
    `create role rotating login password 'new' in role ${name}; alter role rotating set role = ${name}`,
  );
  const { href } = Object.assign(new URL(url), { username: "rotating", password: "new" });
  await migrate({ url: href, logger: silentLogger });
  expect(await runRoundTrip(href)).toEqual(EXPECTED_ROUND_TRIP);
  await queryOnce(adminUrl, "drop role rotating");
});
