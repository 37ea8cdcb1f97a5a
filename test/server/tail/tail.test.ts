/** @module-tag both-logs */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import { describe, expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { OnLag } from "#gen/weir/v1/tail_pb.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { transaction } from "#postgres/db/tx.ts";

import { dataOf } from "../../../sdk/cloudevents/read-message.ts";
import { sketchEvent } from "../../support/postgres/fixture.ts";
import { PROTOCOLS, rejectionOf } from "../../support/server/clients.ts";
import {
  groupOf,
  openTail,
  positionOf,
  storedPosition,
  storeSeen,
  type TailRequest,
  untilOffset,
  useTails,
} from "../../support/server/tailing.ts";

const suite = useTails();
const seconds = (count: number) => ({ heartbeatInterval: { seconds: BigInt(count) } });
const text = (data: string): Uint8Array => new TextEncoder().encode(data);

/** Groups positions by partition, keeping their order. */
function byPartition(positions: readonly string[]): Record<string, readonly string[]> {
  return Object.groupBy(positions, (position) => position.split(":")[0]!) as Record<
    string,
    readonly string[]
  >;
}

describe("TailEvents", () => {
  test.each(PROTOCOLS)("opens immediately and then streams stored events, over %s", async (protocol) => {
    const clients = suite.clientsBy(protocol);
    await using plain = await openTail(clients);
    await using withData = await openTail(clients, { withData: true });
    const data = text('{"n": 1.00}');
    const [event] = await suite.store({
      datacontenttype: "application/json",
      data,
      extensions: new Map([["severitytext", "ERROR"]]),
    });
    const [shown] = await plain.events(1);
    expect(shown).toMatchObject({
      cloudEvent: { id: event!.event.id, source: event!.event.source, data: { case: undefined } },
      position: event!.position,
      severityNumber: 17,
      dataSize: 11n,
      principal: "alice",
    });
    const [whole] = await withData.events(1);
    expect(dataOf(whole!.cloudEvent)).toEqual(data);
  });

  test("sends headers that prevent caching and proxy buffering", async () => {
    const caller = new AbortController();
    const response = await fetch(`${suite.weir.baseUrl}/weir.v1.TailService/TailEvents`, {
      method: "POST",
      signal: caller.signal,
      headers: { authorization: `Bearer ${suite.token}`, "content-type": "application/connect+json" },
      body: new Uint8Array([0, 0, 0, 0, 2, 0x7b, 0x7d]),
    });
    expect(response.headers.get("cache-control")).toBe("no-store");
    expect(response.headers.get("x-accel-buffering")).toBe("no");
    caller.abort();
  });

  test("resumes from any cursor with each event exactly once, in partition order", async () => {
    const filter = "source = /resumed";
    await using tail = await openTail(suite.clients, { filter });
    const cursors = [{ cursor: tail.cursor, before: 0 }];
    const stored: StoredEvent[] = [];
    for (let round = 0; round < 12; round += 1) {
      // Scrambled times must not affect the order.
      const sketches = Array.from({ length: 25 }, (_, index) => ({
        source: index % 5 === 0 ? "/other" : "/resumed",
        partition: (index * 7 + round) % 3,
        time: new Date(Date.now() + ((index * 7_919 + round) % 7_200_000) - 3_600_000).toISOString(),
        acceptTime: Date.now() - ((index * 31) % 50),
      }));
      stored.push(...(await suite.store(...sketches)));
    }
    const expected = stored.filter(({ event }) => event.source === "/resumed").map(storedPosition);
    const seen: string[] = [];
    while (seen.length < expected.length) {
      const message = await tail.next();
      if (message.case !== "batch") throw new Error(`Unexpected message: ${String(message.case)}`);
      seen.push(...message.value.events.map(positionOf));
      cursors.push({ cursor: message.value.cursor, before: seen.length });
    }
    expect(byPartition(seen)).toEqual(byPartition(expected));
    for (const { cursor, before } of cursors) {
      await using again = await openTail(suite.clients, { filter, start: { case: "cursor", value: cursor } });
      const rest = (await again.events(expected.length - before)).map(positionOf);
      expect(rest.toSorted()).toEqual(seen.slice(before).toSorted());
      expect(byPartition([...seen.slice(0, before), ...rest])).toEqual(byPartition(expected));
    }
    expect(cursors.length).toBeGreaterThan(3);
  });

  test("reads each new batch from the database once, however many tails are open", async () => {
    const reads = (by: string): Promise<number> => suite.metric(`weir_tail_reads_total{by="${by}"}`);
    const filter = (index: number): string => `source = /shared (type = t${index % 10} OR type = all)`;
    const tails = await Promise.all(
      Array.from({ length: 50 }, (_, index) => openTail(suite.clients, { filter: filter(index) })),
    );
    const before = [await reads("reader"), await reads("catch_up")];
    for (let round = 0; round < 5; round += 1) {
      await suite.store({ source: "/shared", type: "all" });
      await Promise.all(tails.map((tail) => tail.events(1)));
    }
    expect([await reads("reader"), await reads("catch_up")]).toEqual([before[0]! + 5, before[1]]);
    await Promise.all(tails.map((tail) => tail[Symbol.asyncDispose]()));
  });

  test("accepts a cursor with a different filter", async () => {
    await using tail = await openTail(suite.clients, { filter: "type = nothing" });
    await suite.store({ type: "first" }, { type: "second" });
    await using other = await openTail(suite.clients, {
      filter: "type = second",
      start: { case: "cursor", value: tail.cursor },
    });
    expect((await other.events(1))[0]?.cloudEvent?.type).toBe("second");
  });

  test("with last starts at the newest matches, oldest first, and continues with new events", async () => {
    const stored = await storeSeen(
      suite,
      ...Array.from({ length: 40 }, (_, index) => ({
        source: index % 2 === 0 ? "/last" : "/noise",
        partition: index % 3,
        acceptTime: Date.now() - 40_000 + index * 1_000,
      })),
    );
    const expected = stored.filter(({ event }) => event.source === "/last").map(storedPosition);
    const request = (last: number): TailRequest => ({
      filter: "source = /last",
      start: { case: "last", value: last },
    });
    await using tail = await openTail(suite.clients, request(5));
    expect((await tail.events(5)).map(positionOf)).toEqual(expected.slice(-5));
    const [next] = await suite.store({ source: "/last" });
    expect((await tail.events(1)).map(positionOf)).toEqual([storedPosition(next!)]);
    await using all = await openTail(suite.clients, request(1_000));
    expect((await all.events(21)).map(positionOf).toSorted()).toEqual(
      [...expected, storedPosition(next!)].toSorted(),
    );
  });

  test("with from_time starts each partition by accept time, not event time", async () => {
    const base = Date.now() - 3_000_000;
    const stored = await storeSeen(
      suite,
      ...Array.from({ length: 60 }, (_, index) => ({
        source: "/timed",
        // Dedicated partitions, because other tests have stored later events in the others.
        partition: 10 + (index % 3),
        // Server clocks differ by a few seconds.
        acceptTime: base + index * 1_000 + ((index * 13) % 7) * 1_000,
        time: new Date(base - index * 60_000).toISOString(),
      })),
    );
    const from = base + 30_000;
    const expected = [10, 11, 12].flatMap((partition) => {
      const own = stored.filter(({ position }) => position.partition === partition);
      return own.slice(own.findIndex(({ acceptTime }) => acceptTime >= from)).map(storedPosition);
    });
    await using tail = await openTail(suite.clients, {
      filter: "source = /timed",
      start: { case: "fromTime", value: timestampFromMs(from) },
    });
    expect((await tail.events(expected.length)).map(positionOf).toSorted()).toEqual(expected.toSorted());
    const [next] = await suite.store({ source: "/timed" });
    expect((await tail.events(1)).map(positionOf)).toEqual([storedPosition(next!)]);
  });

  test.concurrent(
    "rejects a cursor beyond the log's end instead of hiding new events",
    { tags: "slow" },
    async ({ expect }) => {
      await using tail = await openTail(suite.clients, {});
      const start = { case: "cursor", value: `${tail.cursor}~0.99999999` } as const;
      const rejection = await rejectionOf(
        suite.clients.tail.tailEvents({ start })[Symbol.asyncIterator]().next(),
      );
      expect(rejection).toMatchObject({ code: Code.Unavailable, reason: "DATABASE_UNAVAILABLE" });
    },
  );

  test.concurrent(
    "sends heartbeats whose cursor is past non-matching events",
    { tags: "slow" },
    async ({ expect }) => {
      await using tail = await openTail(suite.clients, { filter: "type = silent", ...seconds(1) });
      const { cursor } = tail;
      const storedAt = Math.floor(Date.now() / 1_000);
      const [noise] = await suite.store({ type: "noise" });
      await untilOffset(tail, suite.weir.topic, [0, noise!.position.offset + 1n]);
      const beat = await tail.heartbeat();
      expect(Number(beat.time!.seconds)).toBeGreaterThanOrEqual(storedAt);
      expect(Number(beat.time!.seconds)).toBeLessThanOrEqual(Date.now() / 1_000);
      expect(beat.cursor).not.toBe(cursor);
      await using before = await openTail(suite.clients, { start: { case: "cursor", value: cursor } });
      expect((await before.events(1)).map(positionOf)).toEqual([storedPosition(noise!)]);
      await using after = await openTail(suite.clients, { start: { case: "cursor", value: beat.cursor } });
      const [next] = await suite.store({ type: "next" });
      expect((await after.events(1)).map(positionOf)).toEqual([storedPosition(next!)]);
    },
  );

  test("is not blocked by an unrelated open transaction", async () => {
    await using tail = await openTail(suite.clients, { filter: "source = /beside" });
    const other = await suite.db.pool.connect();
    try {
      await other.query("begin");
      await other.query(
        `insert into events.event (source, id, type, occurred_at, extensions, tags, terms, data_size, receive_time, principal, topic, partition, "offset")
         values ('/beside', 'open', 't', now(), '{}', '{}', '{}', 0, now(), '', 'another', 0, 1)`,
      );
      const stored = await suite.store({ source: "/beside" }, { source: "/beside", partition: 1 });
      expect((await tail.events(2)).map(positionOf).toSorted()).toEqual(
        stored.map(storedPosition).toSorted(),
      );
    } finally {
      await other.query("rollback");
      other.release();
    }
  });

  test("sends a row only after the checkpoint has passed it", async () => {
    await using tail = await openTail(suite.clients, { filter: "source = /passed", ...seconds(1) });
    const { topic } = suite.weir;
    const row = sketchEvent({ source: "/passed", topic, partition: 9, offset: 0n });
    await transaction(suite.db, (tx) => insertEvents(tx, [row]));
    await tail.heartbeat();
    await suite.db.pool.query(
      `insert into consumer.checkpoint (group_id, topic, partition, owner, epoch, next_offset, high_water)
       values ($1, $2, 9, 'test', 1, 1, 1)`,
      [groupOf(suite.weir), topic],
    );
    expect((await tail.events(1)).map(positionOf)).toEqual([storedPosition(row)]);
  });

  test(
    "reports a recreated topic to open and reconnecting tails, then streams the new topic from its start",
    { tags: "slow" },
    async () => {
      const filter = "source = /recreated";
      const own = { source: "/recreated", partition: 8 };
      await using tail = await openTail(suite.clients, { filter });
      await suite.store(own, own, own);
      await tail.events(3);
      const start = { case: "cursor", value: tail.cursor } as const;
      await using moved = await openTail(suite.clients, { filter, start, onLag: OnLag.SKIP });
      // The fix from docs/operating/runbook.md for a partition that FAILED because its topic was recreated.
      await suite.db.pool.query(
        `update consumer.checkpoint set next_offset = 0, high_water = 0, generation = generation + 1, log_id = null,
        log_since = clock_timestamp() where topic = $1 and partition = 8`,
        [suite.weir.topic],
      );
      const ended = await rejectionOf(tail.next());
      expect(ended).toMatchObject({ code: Code.OutOfRange, reason: "CURSOR_EXPIRED" });
      const rejected = await rejectionOf(
        suite.clients.tail.tailEvents({ start })[Symbol.asyncIterator]().next(),
      );
      expect(rejected).toMatchObject({ code: Code.OutOfRange, reason: "CURSOR_EXPIRED" });
      expect(await moved.next()).toMatchObject({ case: "gap", value: { reason: "EXPIRED" } });

      // Reuses the offset of a row from the old topic.
      const [first] = await suite.store({ ...own, offset: 0n });
      const starts: TailRequest["start"][] = [
        { case: "cursor", value: ended.metadata["oldest_cursor"]! },
        { case: "cursor", value: rejected.metadata["oldest_cursor"]! },
        { case: "last", value: 10 },
        { case: "fromTime", value: timestampFromMs(Date.now() - 60_000) },
      ];
      expect((await moved.events(1))[0]?.cloudEvent?.id).toBe(first!.event.id);
      const [second] = await suite.store(own);
      for (const each of starts) {
        await using again = await openTail(suite.clients, { filter, start: each! });
        const ids = (await again.events(2)).map(({ cloudEvent }) => cloudEvent?.id);
        expect(ids).toEqual([first!.event.id, second!.event.id]);
      }
    },
  );

  test("sends large events in separate batches", async () => {
    await using tail = await openTail(suite.clients, { filter: "source = /large", withData: true });
    const large = { source: "/large", data: text("x".repeat(700_000)) };
    await suite.store(large, large, { ...large, data: text("y".repeat(1_000)) });
    const sizes: number[][] = [];
    while (sizes.flat().length < 3) {
      const message = await tail.next();
      if (message.case === "batch") sizes.push(message.value.events.map(({ dataSize }) => Number(dataSize)));
    }
    expect(sizes).toEqual([[700_000], [700_000], [1_000]]);
  });

  test("reports every violation before streaming", async () => {
    const rejected = (request: TailRequest) =>
      rejectionOf(suite.clients.tail.tailEvents(request)[Symbol.asyncIterator]().next());
    const all = await rejected({
      filter: "typ = x",
      start: { case: "cursor", value: "made-up" },
      onLag: 7 as OnLag,
      heartbeatInterval: { seconds: 61n },
    });
    expect(all.code).toBe(Code.InvalidArgument);
    expect(all.violations.map(({ field, reason }) => `${field} ${String(reason)}`)).toEqual([
      "filter INVALID_FILTER",
      "cursor INVALID_CURSOR",
      "on_lag INVALID_REQUEST",
      "heartbeat_interval INVALID_REQUEST",
    ]);
    for (const value of [0, -1, 1_001])
      expect((await rejected({ start: { case: "last", value } })).violations).toMatchObject([
        { field: "last" },
      ]);
    const ahead = timestampFromMs(Date.now() + 600_000);
    expect((await rejected({ start: { case: "fromTime", value: ahead } })).violations).toMatchObject([
      { field: "from_time" },
    ]);
  });
});
