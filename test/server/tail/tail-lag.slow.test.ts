import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { Agent, type ClientRequest, request } from "node:http";
import * as http2 from "node:http2";
import { Code } from "@connectrpc/connect";
import { afterEach, describe, expect, test, vi } from "vitest";

import { OnLag } from "#gen/weir/v1/tail_pb.ts";

import { rejectionOf } from "../../support/server/clients.ts";
import { subtractAge } from "#core/store/age.ts";
import { openTail, positionOf, storedPosition, untilOffset, useTails } from "../../support/server/tailing.ts";
import { expire } from "../../support/persist.ts";

/** Uses the smallest allowed ring, which holds 256 events without data. */
const suite = useTails({
  env: {
    WEIR_TAIL_RING: "1MiB",
    WEIR_TAIL_STREAMS: "1200",
    WEIR_MAX_STREAMS: "1300",
    WEIR_HEADER_TIMEOUT: "5s",
  },
});
const cleanUp: (() => void)[] = [];
afterEach(async () => {
  for (const each of cleanUp.splice(0)) each();
  // A leaked slot would affect the following tests.
  const isFree = async (): Promise<boolean> =>
    (await suite.metric("weir_tail_streams")) + (await suite.metric("weir_tail_ring_size")) === 0;
  await vi.waitUntil(isFree, { timeout: 20_000 });
});

/** Stores events in parts, each of which is larger than the ring. */
async function storeMany(source: string, count: number, size = 0): Promise<readonly string[]> {
  const positions: string[] = [];
  for (let done = 0; done < count; done += 500) {
    const part = Math.min(500, count - done);
    // Compression would let a slow client's buffers hold far more of a repetitive payload.
    const data = () => (size > 0 ? { data: randomBytes(size) } : {});
    const stored = await suite.store(
      ...Array.from({ length: part }, (_, index) => ({ source, partition: index % 3, ...data() })),
    );
    positions.push(...stored.map(storedPosition));
  }
  return positions;
}

const ENVELOPE = Buffer.alloc(5);

/** Encodes a TailEvents request body as Connect JSON. */
function bodyOf(message: object): Buffer {
  const json = Buffer.from(JSON.stringify(message));
  const envelope = Buffer.from(ENVELOPE);
  envelope.writeUInt32BE(json.length, 1);
  return Buffer.concat([envelope, json]);
}

const PATH = "/weir.v1.TailService/TailEvents";
const headers = (): Record<string, string> => ({
  authorization: `Bearer ${suite.token}`,
  "content-type": "application/connect+json",
});

/** Opens a tail over HTTP/1.1 whose client reads the response headers and nothing else. */
async function openStalled(message: object = {}): Promise<ClientRequest> {
  const call = request(`${suite.weir.baseUrl}${PATH}`, {
    method: "POST",
    agent: new Agent(),
    headers: headers(),
  });
  call.on("error", () => undefined);
  cleanUp.push(() => call.destroy());
  call.end(bodyOf(message));
  const [response] = (await once(call, "response")) as [NodeJS.ReadableStream];
  response.on("error", () => undefined);
  response.pause();
  return call;
}

/** The same over HTTP/2. */
async function openStalledH2(
  session: http2.ClientHttp2Session,
  filter: string,
  more: object = {},
): Promise<http2.ClientHttp2Stream> {
  if (session.listenerCount("error") === 0) session.on("error", () => undefined);
  const stream = session.request({ ...headers(), ":method": "POST", ":path": PATH });
  stream.on("error", () => undefined);
  stream.end(bodyOf({ filter, withData: true, ...more }));
  await once(stream, "response");
  stream.pause();
  return stream;
}

describe("a slow tail", () => {
  test.each([
    ["Connect binary", 0],
    ["gRPC", 0],
    ["Connect binary", 10_000],
  ] as const)("receives every event in order over %s, with payloads of %d bytes", async (protocol, size) => {
    const source = `/slow/${protocol.replace(" ", "")}/${size}`;
    const filter = `source = "${source}"`;
    await using tail = await openTail(suite.clientsBy(protocol), { filter, withData: true });
    const expected = await storeMany(source, 1_000, size);
    const seen = (await tail.events(expected.length)).map(positionOf);
    for (const partition of ["0", "1", "2"]) {
      const own = (positions: readonly string[]): string[] =>
        positions.filter((position) => position.startsWith(`${partition}:`));
      expect(own(seen)).toEqual(own(expected));
    }
    const [next] = await storeMany(source, 1);
    expect((await tail.events(1)).map(positionOf)).toEqual([next]);
  });

  test("reads from the database once the ring has moved on", async () => {
    const before = await suite.metric('weir_tail_events_total{source="store"}');
    await using tail = await openTail(suite.clientsBy("gRPC"), { filter: "source = /store", withData: true });
    // Twice what the server reads at once, because the ring always keeps the last read.
    const expected = await storeMany("/store", 1_000, 8_000);
    expect((await tail.events(1_000)).map(positionOf).toSorted()).toEqual([...expected].toSorted());
    // The exact number depends on network buffering.
    expect(await suite.metric('weir_tail_events_total{source="store"}')).toBeGreaterThan(before);
  });

  test("skips ahead with ON_LAG_SKIP and reports the gap", async () => {
    // HTTP/2 flow control keeps little data in transit.
    await using tail = await openTail(suite.clientsBy("gRPC"), {
      filter: "source = /skip",
      onLag: OnLag.SKIP,
      withData: true,
    });
    const { cursor } = tail;
    const missed = await storeMany("/skip", 12_000, 1_000);
    // The tail's lag counts only what the server has seen.
    await using witness = await openTail(suite.clients, {
      filter: "source = /none",
      heartbeatInterval: { seconds: 1n },
    });
    for (const [partition, offset] of missed.slice(-3).map((position) => position.split(":")))
      await untilOffset(witness, suite.weir.topic, [Number(partition), BigInt(offset!) + 1n]);
    let gap = await tail.next();
    const before: string[] = [];
    for (; gap.case === "batch"; gap = await tail.next()) before.push(...gap.value.events.map(positionOf));
    if (gap.case !== "gap") throw new Error(`Unexpected message: ${String(gap.case)}`);
    expect(gap.value.reason).toBe("LAG");
    // The tail skipped while events were still being stored. The later ones follow the gap.
    const since = 12_000 - before.length - Number(gap.value.missed);
    expect(Number(gap.value.missed)).toBeGreaterThan(10_000);
    const after = (await tail.events(since)).map(positionOf);
    const [next] = await storeMany("/skip", 1);
    expect((await tail.events(1)).map(positionOf)).toEqual([next]);
    // The skipped events can be read from the start of the gap.
    await using reader = await openTail(suite.clients, {
      filter: "source = /skip",
      start: { case: "cursor", value: gap.value.fromCursor },
    });
    // Order is only kept within a partition, so the newest event need not come last.
    const read = (await reader.events(12_001 - before.length)).map(positionOf);
    expect(read).toEqual(expect.arrayContaining([...after, next!]));
    expect([...before, ...read].toSorted()).toEqual([...missed, next!].toSorted());
    // A client that reconnects from far behind also skips.
    await using back = await openTail(suite.clients, {
      start: { case: "cursor", value: cursor },
      onLag: OnLag.SKIP,
    });
    expect((await back.next()).case).toBe("gap");
  }, 60_000);

  test("catches up despite ON_LAG_SKIP if it is only slightly behind", async () => {
    await using tail = await openTail(suite.clients, { filter: "source = /little" });
    const { cursor } = tail;
    const expected = await storeMany("/little", 1_000);
    await using back = await openTail(suite.clients, {
      filter: "source = /little",
      start: { case: "cursor", value: cursor },
      onLag: OnLag.SKIP,
    });
    expect((await back.events(1_000)).map(positionOf).toSorted()).toEqual([...expected].toSorted());
  });

  test("does not grow the server's memory, even with a thousand stalled clients", async () => {
    const source = "/stalled";
    const filter = `source = "${source}"`;
    await using witness = await openTail(suite.clients, { filter });
    const sessions = Array.from({ length: 7 }, () => http2.connect(suite.weir.baseUrl));
    cleanUp.push(() => sessions.forEach((each) => each.destroy()));
    await Promise.all([
      // Few use HTTP/1.1, because each of those takes megabytes before it stalls.
      ...Array.from({ length: 20 }, () => openStalled({ filter, withData: true })),
      ...sessions.flatMap((session) => Array.from({ length: 140 }, () => openStalledH2(session, filter))),
    ]);
    expect(await suite.metric("weir_tail_streams")).toBe(1_001);
    let [early, peak] = [0, 0];
    for (let round = 0; round < 12; round += 1) {
      // Each round is 2 MB for every tail.
      const positions = await storeMany(source, 200, 10_000);
      expect((await witness.events(200)).map(positionOf).toSorted()).toEqual([...positions].toSorted());
      const memory = await suite.metric("process_memory_usage");
      // The first rounds fill the socket buffers.
      if (round < 6) early = Math.max(early, memory);
      else peak = Math.max(peak, memory);
    }
    expect(peak - early).toBeLessThan(100_000_000);
  }, 120_000);
});

describe("a tail's slot is released", () => {
  test("when its client disconnects, over HTTP/1.1", async () => {
    const calls = await Promise.all([openStalled(), openStalled()]);
    expect(await suite.metric("weir_tail_streams")).toBe(2);
    calls[0].destroy();
    await expect.poll(() => suite.metric("weir_tail_streams")).toBe(1);
    calls[1].destroy();
    await expect.poll(() => suite.metric("weir_tail_streams")).toBe(0);
  });

  test.each([
    ["by RST_STREAM", (stream: http2.ClientHttp2Stream) => stream.close(http2.constants.NGHTTP2_CANCEL)],
    ["by closing the connection", (stream: http2.ClientHttp2Stream) => stream.session?.destroy()],
  ])("when a stalled client disconnects over HTTP/2 %s", async (_, disconnect) => {
    const session = http2.connect(suite.weir.baseUrl);
    cleanUp.push(() => session.destroy());
    const stream = await openStalledH2(session, "source = /h2");
    await storeMany("/h2", 200, 10_000);
    expect(await suite.metric("weir_tail_streams")).toBe(1);
    disconnect(stream);
    await expect.poll(() => suite.metric("weir_tail_streams")).toBe(0);
  });

  test("when an idle client disconnects over HTTP/2", async () => {
    const session = http2.connect(suite.weir.baseUrl);
    await openStalledH2(session, "source = /h2/idle", { heartbeatInterval: "1s" });
    session.destroy();
    await expect.poll(() => suite.metric("weir_tail_streams")).toBe(0);
  });

  test("when the request is rejected", async () => {
    await rejectionOf(suite.clients.tail.tailEvents({ filter: "typ = x" })[Symbol.asyncIterator]().next());
    expect(await suite.metric("weir_tail_streams")).toBe(0);
  });
});

describe("a cursor that retention has passed", () => {
  test("is rejected with the oldest valid cursor, or yields a gap with ON_LAG_SKIP", async () => {
    const old = {
      acceptTime: Date.now() - 200 * 86_400_000,
      time: new Date(Date.now() - 200 * 86_400_000).toISOString(),
    };
    await using tail = await openTail(suite.clients, { filter: "source = /old" });
    const { cursor } = tail;
    await suite.store(
      { source: "/old", partition: 6, ...old },
      { source: "/old", partition: 6 },
      { source: "/old", partition: 6, ...old },
      { source: "/old", partition: 6 },
      { source: "/old", partition: 7 },
    );
    expect((await tail.events(5)).map(positionOf)).toHaveLength(5);
    // Push those events out of the ring.
    await storeMany("/other", 1_000);
    const now = new Date();
    // The old events stay in the default partition until their monthly partition is created, as the worker would do.
    const month = old.time.slice(0, 7);
    const { ensureMonthlyPartition: ensureMonth } =
      await import("#event-store/postgres/partitions/partitions.ts");
    await ensureMonth(suite.db, month);
    await expire(suite.db, subtractAge(now, { months: 5, days: 0 }));

    const start = { case: "cursor", value: cursor } as const;
    const expired = async (request: object) =>
      rejectionOf(suite.clients.tail.tailEvents(request)[Symbol.asyncIterator]().next());
    // The server caches the retention floor for a few seconds.
    await expect
      .poll(async () => (await expired({ start }).catch(() => undefined))?.reason)
      .toBe("CURSOR_EXPIRED");
    const rejection = await expired({ start });
    expect(rejection.code).toBe(Code.OutOfRange);
    const oldest = rejection.metadata["oldest_cursor"]!;
    await using works = await openTail(suite.clients, {
      filter: "source = /old",
      start: { case: "cursor", value: oldest },
    });
    // Retention removed events up to offset 2 of partition 6, and none from partition 7.
    expect((await works.events(2)).map(positionOf).toSorted()).toEqual(["6:3", "7:0"]);

    await using skipping = await openTail(suite.clients, {
      filter: "source = /old",
      start,
      onLag: OnLag.SKIP,
    });
    const gap = await skipping.next();
    if (gap.case !== "gap") throw new Error(`Unexpected message: ${String(gap.case)}`);
    expect([gap.value.reason, gap.value.missed, gap.value.cursor]).toEqual(["EXPIRED", 3n, oldest]);
    expect((await skipping.events(2)).map(positionOf).toSorted()).toEqual(["6:3", "7:0"]);
  }, 60_000);
});
