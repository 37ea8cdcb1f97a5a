import { randomBytes } from "node:crypto";
import { Code } from "@connectrpc/connect";
import { SignJWT } from "jose";
import { expect, test } from "vitest";

import { type Event } from "#gen/weir/v1/event_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";

import { createProxy, openDatabase } from "../../support/postgres/fixture.ts";
import { createTestDatabase } from "../../support/database.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { type Clients, createClients, rejectionOf } from "../../support/server/clients.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import {
  createStore,
  groupOf,
  openTail,
  positionOf,
  storedPosition,
  type TailRequest,
} from "../../support/server/tailing.ts";

/** Sends events in batches, with times up to an hour off, and waits until they are stored. */
async function send({ ingest }: Clients, source: string, count: number): Promise<void> {
  for (let done = 0; done < count; done += 100) {
    const events = Array.from({ length: Math.min(100, count - done) }, (_, index) => {
      const time = new Date(Date.now() + (((done + index) * 7_919) % 7_200_000) - 3_600_000).toISOString();
      return toMessage(sketch({ source, subject: String(index % 20), time }));
    });
    const { results } = await ingest.batchCreateEvents(
      { events, waitFor: Stage.STORED },
      { timeoutMs: 60_000 },
    );
    for (const { outcome } of results)
      expect(outcome).toMatchObject({ case: "receipt", value: { stage: Stage.STORED } });
  }
}

/** Reads a tail until it has `count` events or ends, and returns the cursor to resume from. */
async function readSome(
  clients: Clients,
  request: TailRequest,
  count: number,
  into: Event[],
): Promise<string> {
  const tail = await openTail(clients, request);
  let { cursor } = tail;
  const goal = into.length + count;
  try {
    while (into.length < goal) {
      const message = await tail.next();
      if (message.case === "batch") into.push(...message.value.events);
      ({ cursor } = tail);
    }
  } catch {
    // The server stopped. The last cursor is valid on any server.
  }
  await tail[Symbol.asyncDispose]();
  return cursor;
}

test("tails see each event exactly once and in order while switching servers and during a shutdown", async () => {
  const secret = randomBytes(32).toString("hex");
  await using first = await startWeir({
    workers: true,
    env: { WEIR_JWT_SECRET: secret, WEIR_WORKER_ROLES: "persist" },
  });
  await using second = await startWeir({
    databaseUrl: first.databaseUrl,
    env: {
      WEIR_JWT_SECRET: secret,
      WEIR_PERSIST_GROUP: groupOf(first),
    },
  });
  const token = await new SignJWT({ scope: "events.read events.write" })
    .setProtectedHeader({ alg: "HS256" })
    .setSubject("alice")
    .setExpirationTime("1h")
    .sign(Buffer.from(secret));
  const clientsOf = ({ baseUrl }: Weir): Clients => createClients(baseUrl, token);
  const [one, other] = [clientsOf(first), clientsOf(second)];

  const COUNT = 1_600;
  const filter = "source = /many";
  const { cursor } = await openTail(one);
  // Each tail switches servers at different points. The first server stops while some are connected to it.
  const tails = Array.from({ length: 6 }, async (_, index) => {
    const seen: Event[] = [];
    let at = cursor;
    for (let round = 0; seen.length < COUNT; round += 1) {
      const limit = round < 4 ? 60 + index * 28 : COUNT;
      const isOne = round % 2 === 0 && first.server.exit() === undefined;
      const request: TailRequest = { filter, start: { case: "cursor", value: at } };
      at = await readSome(isOne ? one : other, request, Math.min(limit, COUNT - seen.length), seen).catch(
        () => at,
      );
    }
    return seen;
  });
  await send(one, "/many", COUNT / 2);
  await first.server.stop();
  await send(other, "/many", COUNT / 2);
  for (const seen of await Promise.all(tails)) {
    expect(new Set(seen.map(positionOf)).size).toBe(COUNT);
    const last = new Map<number, bigint>();
    for (const { position } of seen) {
      const { partition, offset } = position!;
      expect(offset).toBeGreaterThan(last.get(partition) ?? -1n);
      last.set(partition, offset);
    }
  }
}, 180_000);

test("during a PostgreSQL outage an open tail survives and resumes, but one that needs a query cannot open", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await using proxy = await createProxy(database.url);
  await using weir = await startWeir({ databaseUrl: proxy.url, env: { WEIR_TAIL_STREAMS: "2" } });
  const clients = createClients(weir.baseUrl, await weir.token());
  const store = createStore(() => ({ weir, db }));
  const request: TailRequest = { heartbeatInterval: { seconds: 1n } };
  await using tail = await openTail(clients, request);
  const before = await store({}, {});
  expect((await tail.events(2)).map(positionOf)).toEqual(before.map(storedPosition));
  await proxy.cut();
  const during = await store({}, {}, {});
  await tail.heartbeat();
  await tail.heartbeat();

  // The open tail keeps the log's end known, so only a start position that needs a query fails.
  const opened = clients.tail
    .tailEvents({ start: { case: "last", value: 1 } })
    [Symbol.asyncIterator]()
    .next();
  expect(await rejectionOf(opened)).toMatchObject({ code: Code.Unavailable, reason: "DATABASE_UNAVAILABLE" });
  await proxy.restore();
  expect((await tail.events(3)).map(positionOf)).toEqual(during.map(storedPosition));

  await using another = await openTail(clients, request);
  const third = await rejectionOf(clients.tail.tailEvents({})[Symbol.asyncIterator]().next());
  expect(third).toMatchObject({ code: Code.Unavailable, reason: "TAIL_CAPACITY", retryAfterMs: 1_000 });
  expect(third.metadata).toEqual({ limit: "2", setting: "WEIR_TAIL_STREAMS" });
  const after = await store({});
  for (const each of [tail, another])
    expect((await each.events(1)).map(positionOf)).toEqual(after.map(storedPosition));

  // Stopping the server ends the stream with SHUTTING_DOWN.
  const ended = rejectionOf(tail.next());
  await weir.server.stop();
  expect(await ended).toMatchObject({ code: Code.Unavailable, reason: "SHUTTING_DOWN" });
}, 120_000);
