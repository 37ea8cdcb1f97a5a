/** @module-tag both-logs */
import { Code } from "@connectrpc/connect";
import { beforeAll, describe, expect, test } from "vitest";

import { type LogPosition } from "#gen/weir/v1/event_pb.ts";

import { createClients, rejectionOf } from "../../support/server/clients.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import {
  deleteRecords,
  headersOf,
  journeyOf,
  positionOf,
  whileBlocked,
} from "../../support/server/journey.ts";
import { publish, sql, usePoisoned } from "../../support/server/poison.ts";

const soon = { timeout: 30_000, interval: 50 };
const suite = usePoisoned(() => ({ serve: true, env: { WEIR_WORKER_ROLES: "persist,redrive" } }));

/** Sends an event and returns its position. */
async function send(attributes: Record<string, string>, data?: string): Promise<LogPosition> {
  const { receipt } = await suite.clients.ingest.createEvent({ event: toMessage(sketch(attributes, data)) });
  return receipt!.position!;
}

const linesOf = async (name: string): Promise<readonly string[]> =>
  journeyOf(suite.clients, { name }).then(
    ({ lines }) => lines,
    () => [],
  );

/** Waits until a journey has `count` stations and returns them as lines. */
async function untilLines(name: string, count: number): Promise<readonly string[]> {
  await expect.poll(async () => (await linesOf(name)).length, soon).toBe(count);
  return linesOf(name);
}

beforeAll(async () => {
  await sql(
    suite.weir,
    `create function break() returns trigger language plpgsql as $$ begin
       if new.type = 'com.example.unlucky' then raise exception 'not yet' using errcode = '22023'; end if; return new; end $$;
     create trigger broken before insert on events.event for each row execute function break()`,
  );
});

describe("a journey", () => {
  test("of a stored event has accepted and stored stations, each with a time and position", async () => {
    const time = new Date().toISOString();
    const position = await send({ source: "/a", id: "stored", time }, "hello");
    const where = positionOf(position);
    await untilLines("events/%2Fa:stored", 2);
    const journey = await journeyOf(suite.clients, { name: "events/%2Fa:stored" });
    expect(journey.lines).toEqual([`accepted ${where} from alice`, `stored ${where}`]);
    expect(journey).toMatchObject({ inFlight: [], otherTimes: [], truncated: false, unknown: [] });
    expect(journey.event).toMatchObject({ name: "events/%2Fa:stored", dataSize: 5n, position });
    expect(journey.event!.cloudEvent!.data.case).toBeUndefined();
    const times = journey.stations.map(({ time: each }) => Number(each!.seconds) * 1_000 + each!.nanos / 1e6);
    expect(times[0]).toBe(
      Number(journey.event!.receiveTime!.seconds) * 1_000 + journey.event!.receiveTime!.nanos / 1e6,
    );
    expect(times[1]! - times[0]!).toBeGreaterThan(-1_000);
    expect(times[1]!).toBeLessThan(Date.now() + 1_000);
    // Looking it up by position or by time gives the same journey.
    const again = await journeyOf(suite.clients, { name: "events/%2Fa:stored", position });
    expect([again.lines, again.unknown]).toEqual([journey.lines, []]);
    const seconds = BigInt(Math.floor(Date.parse(time) / 1_000));
    const request = {
      name: "events/%2Fa:stored",
      time: { seconds, nanos: (Date.parse(time) % 1_000) * 1e6 },
    };
    expect((await journeyOf(suite.clients, request)).lines).toEqual(journey.lines);
  });

  test("lists duplicates and conflicts, and gets the accept time at the requested position from the log", async () => {
    const time = new Date().toISOString();
    const first = await send({ source: "/a", id: "again", time }, "one");
    await untilLines("events/%2Fa:again", 2);
    const same = await send({ source: "/a", id: "again", time }, "one");
    await untilLines("events/%2Fa:again", 3);
    const other = await send({ source: "/a", id: "again", time }, "two");
    const stored = [`accepted ${positionOf(first)} from alice`, `stored ${positionOf(first)}`];
    const conflict = [
      `accepted ${positionOf(other)} from alice`,
      `dead-lettered ${positionOf(other)} attempt 0`,
      `conflict ${positionOf(other)}`,
    ];
    expect(await untilLines("events/%2Fa:again", 6)).toEqual([
      ...stored,
      `duplicate ${positionOf(same)}`,
      ...conflict,
    ]);
    const { lines } = await journeyOf(suite.clients, { name: "events/%2Fa:again", position: same });
    expect(lines).toEqual([
      ...stored,
      `accepted ${positionOf(same)} from alice`,
      `duplicate ${positionOf(same)}`,
      ...conflict,
    ]);
  });

  test("covers one of several events with the same name, and lists the times of the others", async () => {
    const now = Date.now();
    const at = (index: number): string => new Date(now - index * 60_000).toISOString();
    const first = await send({ source: "/a", id: "shared", time: at(1) });
    await untilLines("events/%2Fa:shared", 2);
    const second = await send({ source: "/a", id: "shared", time: at(2), type: "com.example.unlucky" });
    await expect
      .poll(async () => (await journeyOf(suite.clients, { name: "events/%2Fa:shared" })).otherTimes, soon)
      .toHaveLength(1);
    const journey = await journeyOf(suite.clients, { name: "events/%2Fa:shared" });
    expect(journey.lines).toEqual([
      `accepted ${positionOf(first)} from alice`,
      `stored ${positionOf(first)}`,
    ]);
    expect(Number(journey.otherTimes[0]!.seconds)).toBe(Math.floor(Date.parse(at(2)) / 1_000));
    const deadLetter = [
      `accepted ${positionOf(second)} from alice`,
      `dead-lettered ${positionOf(second)} attempt 0`,
    ];
    for (const one of [{ position: second }, { time: journey.otherTimes[0]! }]) {
      const other = await journeyOf(suite.clients, { name: "events/%2Fa:shared", ...one });
      expect(other.lines).toEqual(deadLetter);
      expect(other.event).toBeUndefined();
      expect(Number(other.otherTimes[0]!.seconds)).toBe(Math.floor(Date.parse(at(1)) / 1_000));
    }
  });

  test(
    "follows a dead letter through every allowed replay, with who requested each and how",
    { tags: "slow" },
    async () => {
      const position = await send({ source: "/b", id: "spent", type: "com.example.unlucky" });
      const name = "events/%2Fb:spent";
      await untilLines(name, 2);
      const bob = createClients(suite.weir.baseUrl, await suite.weir.token({ sub: "bob" }));
      for (const attempt of [1, 2, 3]) {
        const { stations } = await journeyOf(suite.clients, { name });
        const last = stations.at(-1)!.station;
        if (last.case !== "deadLettered") throw new Error("The last station is not a dead letter.");
        await bob.deadLetters.replayDeadLetters({ names: [last.value.deadLetter], dryRun: false });
        await untilLines(name, 2 + 2 * attempt);
      }
      const { lines, stations, event } = await journeyOf(suite.clients, { name });
      const at = (index: number): string => positionOf(stations[index]!.position!);
      expect(lines).toEqual([
        `accepted ${positionOf(position)} from alice`,
        `dead-lettered ${positionOf(position)} attempt 0`,
        ...[1, 2, 3].flatMap((attempt) => [
          `replayed ${at(2 * attempt)} attempt ${attempt} by bob in auditEntries`,
          `dead-lettered ${at(2 * attempt)} attempt ${attempt}`,
        ]),
      ]);
      expect(new Set(stations.map((_, index) => at(index))).size).toBe(4);
      expect(event).toBeUndefined();
      expect(stations[1]!.station.value).toMatchObject({
        deadLetter: suite.nameOf(position.offset, position.partition),
        reason: "UNPERSISTABLE",
        detail: expect.stringContaining("not yet") as string,
      });
      // Each cause names an audit entry that exists.
      const { auditEntries } = await suite.clients.audit.listAuditEntries({ pageSize: 50 });
      const causes = stations.flatMap(({ station }) =>
        station.case === "replayed" ? station.value.cause : [],
      );
      expect(causes).toHaveLength(3);
      for (const cause of causes) {
        expect(auditEntries.find((entry) => entry.name === cause)).toMatchObject({
          principal: "bob",
          method: "weir.admin.v1.DeadLetterAdminService/ReplayDeadLetters",
        });
      }
    },
  );

  test("follows a redrive to the stored row, starting from either position", { tags: "slow" }, async () => {
    const name = "events/%2Fb:mended";
    const position = await send({ source: "/b", id: "mended", type: "com.example.unlucky" });
    await untilLines(name, 2);
    await sql(suite.weir, "alter table events.event disable trigger broken");
    const { redrive } = await suite.clients.deadLetters.startRedrive({
      filter: 'id = "mended"',
      dryRun: false,
    });
    await untilLines(name, 4);
    await sql(suite.weir, "alter table events.event enable trigger broken");
    const { lines, stations, event } = await journeyOf(suite.clients, { name });
    const row = stations[3]!.position!;
    const expected = [
      `accepted ${positionOf(position)} from alice`,
      `dead-lettered ${positionOf(position)} attempt 0`,
      `replayed ${positionOf(row)} attempt 1 by alice in redrives`,
      `stored ${positionOf(row)}`,
    ];
    expect(lines).toEqual(expected);
    expect(stations[2]!.station.value).toMatchObject({ cause: redrive!.name });
    expect(event!.position).toMatchObject({ offset: row.offset });
    for (const each of [position, row])
      expect((await journeyOf(suite.clients, { name, position: each })).lines).toEqual(expected);
  });

  test(
    "of an event without a time shows it stored once, however often and late it is replayed",
    { tags: "slow" },
    async () => {
      const name = "events/%2Fb:timeless";
      const headers = headersOf({ id: "timeless", source: "/b", type: "com.example.unlucky" });
      // Old enough that Kafka would soon delete the replays if they kept this timestamp.
      const timestamp = Date.now() - 6 * 24 * 3_600_000;
      const [offset] = await publish(suite.weir, [{ partition: 1, headers, timestamp }]);
      const replay = async (deadLetter: string, lines: number): Promise<void> => {
        await suite.clients.deadLetters.replayDeadLetters({ names: [deadLetter], dryRun: false });
        await untilLines(name, lines);
      };
      await untilLines(name, 2);
      await replay(suite.nameOf(offset!, 1), 4);
      const second = (await journeyOf(suite.clients, { name })).stations[3]!.position!;
      await sql(suite.weir, "alter table events.event disable trigger broken");
      await replay(suite.nameOf(second.offset, 1), 6);
      await replay(suite.nameOf(second.offset, 1), 8);
      await sql(suite.weir, "alter table events.event enable trigger broken");
      const { lines, otherTimes, event } = await journeyOf(suite.clients, { name });
      expect(lines.map((line) => line.split(" ")[0]).join(" ")).toBe(
        "accepted dead-lettered replayed dead-lettered replayed stored replayed duplicate",
      );
      expect(otherTimes).toEqual([]);
      expect(Number(event!.receiveTime!.seconds)).toBe(Math.floor(timestamp / 1_000));
      await sql(suite.weir, "delete from consumer.replay where partition = 1");
      expect((await journeyOf(suite.clients, { name })).lines.join()).toMatch(/dead-lettered.*dead-lettered/);
    },
  );

  test("includes replays known only from the dead letter's replay count", async () => {
    const name = "events/%2Fb:unnoted";
    const position = await send({ source: "/b", id: "unnoted", type: "com.example.unlucky" });
    await untilLines(name, 2);
    await sql(
      suite.weir,
      "update consumer.dead_letter set replays = 2, replayed_at = now() where id = 'unnoted'",
    );
    const { lines, stations } = await journeyOf(suite.clients, { name });
    expect(lines.slice(2)).toEqual(["replayed ? attempt 0 by  in ", "replayed ? attempt 0 by  in "]);
    expect(stations.slice(2).filter(({ time }) => time !== undefined)).toHaveLength(1);
    expect(lines[0]).toBe(`accepted ${positionOf(position)} from alice`);
  });

  test("of an undecodable record is found by position and includes its replay", async () => {
    const [offset] = await publish(suite.weir, [{ partition: 2, value: Buffer.from("no event") }]);
    const position = { topic: suite.weir.topic, partition: 2, offset: offset! };
    const name = "events/%2Fwhoever:whatever";
    const request = { name, position };
    await expect
      .poll(async () => (await journeyOf(suite.clients, request).catch(() => undefined))?.lines, soon)
      .toEqual([`accepted 2/${offset} from `, `dead-lettered 2/${offset} attempt 0`]);
    await suite.clients.deadLetters.replayDeadLetters({ names: [suite.nameOf(offset!, 2)], dryRun: false });
    await expect.poll(async () => (await journeyOf(suite.clients, request)).lines.length, soon).toBe(4);
    expect((await journeyOf(suite.clients, request)).lines.slice(2)).toEqual([
      expect.stringMatching(/^replayed 2\/\d+ attempt 1 by alice in auditEntries$/),
      expect.stringMatching(/^dead-lettered 2\/\d+ attempt 1$/),
    ]);
    // The replay's position leads back to the original record.
    const { lines, stations } = await journeyOf(suite.clients, request);
    const back = await journeyOf(suite.clients, { name, position: stations[2]!.position! });
    expect(back.lines).toEqual(lines);

    expect((await rejectionOf(suite.clients.search.getEventJourney({ name }))).reason).toBe(
      "EVENT_NOT_FOUND",
    );
  });

  test("is found by position if the id is too long for the dead-letter index", async () => {
    const id = "x".repeat(600);
    const record = {
      partition: 2,
      value: Buffer.from("1"),
      headers: headersOf({ id, source: "/long", type: "com.example.unlucky" }),
    };
    const [offset] = await publish(suite.weir, [record]);
    const position = { topic: suite.weir.topic, partition: 2, offset: offset! };
    const request = { name: `events/%2Flong:${id}`, position };
    await expect
      .poll(async () => (await journeyOf(suite.clients, request).catch(() => undefined))?.lines.at(-1), soon)
      .toBe(`dead-lettered 2/${offset} attempt 0`);
    const other = await rejectionOf(
      suite.clients.search.getEventJourney({ ...request, name: "events/%2Flong:y" }),
    );
    expect(other.message).toContain("The position holds a different event");
  });

  test("reports the skip that covers its position", async () => {
    const position = await send({ source: "/c", id: "passed" });
    await untilLines("events/%2Fc:passed", 2);
    await sql(suite.weir, "delete from events.event where id = 'passed'");
    const request = { name: "events/%2Fc:passed", position };
    const gone = await journeyOf(suite.clients, request);
    expect(gone.lines).toEqual([`accepted ${positionOf(position)} from alice`]);
    expect(gone.unknown).toEqual([expect.stringContaining("the consumer group has passed it") as string]);
    await sql(
      suite.weir,
      `insert into consumer.skip (group_id, topic, partition, from_offset, to_offset, kind) values
         ($1, $2, $3, $4::bigint, $4 + 1, 'RESTART'), ($1, $2, $3, $4 - 5, $4 - 1, 'NO_RECORD')`,
      [suite.group, position.topic, position.partition, position.offset],
    );
    const skipped = await journeyOf(suite.clients, request);
    expect(skipped.lines).toEqual([
      `accepted ${positionOf(position)} from alice`,
      `skipped ${positionOf(position)} RESTART`,
    ]);
    expect(skipped.unknown).toEqual([]);
    expect(skipped.stations[1]!.station.value).toMatchObject({
      fromOffset: position.offset,
      toOffset: position.offset + 1n,
    });
  });
});

test("rows from before the topic was recreated are not attributed to the event", async () => {
  const position = { topic: suite.weir.topic, partition: 1, offset: 1_000_000n };
  const name = "events/%2Fc:new";
  const [offset] = await publish(suite.weir, [{ partition: 1, value: Buffer.from("no event") }]);
  const passed = "select from consumer.checkpoint where partition = 1 and high_water > $1";
  await expect.poll(() => sql(suite.weir, passed, [offset]), soon).toHaveLength(1);
  await sql(
    suite.weir,
    `insert into events.duplicate (occurred_at, "offset", partition, differs, topic, source, id)
     values (now(), $1, 1, false, $2, '/c', 'old')`,
    [position.offset, position.topic],
  );
  const lookUp = (): ReturnType<typeof rejectionOf> =>
    rejectionOf(suite.clients.search.getEventJourney({ name, position }));
  expect((await lookUp()).message).toContain("The position holds a different event: events/%2Fc:old.");
  await suite.insertLetter({ offset: 1_000_000 });
  await sql(suite.weir, 'update consumer.dead_letter set partition = 1 where "offset" = 1000000');
  await sql(suite.weir, "delete from events.duplicate where id = 'old'");
  expect((await journeyOf(suite.clients, { name, position })).lines.at(-1)).toMatch(/^dead-lettered/);
  await sql(suite.weir, "update consumer.checkpoint set log_since = now() where partition = 1");
  expect((await lookUp()).reason).toBe("EVENT_NOT_FOUND");
  await sql(suite.weir, "update consumer.checkpoint set log_since = '-infinity' where partition = 1");
});

describe("an event in flight", () => {
  test("is found by position with the lag; without a position, the error gives the number of unconsumed records", async () => {
    const before = await send({ source: "/d", id: "before", partitionkey: "d" });
    await untilLines("events/%2Fd:before", 2);
    await whileBlocked(suite.weir.databaseUrl, async () => {
      const first = await send({ source: "/d", id: "first", partitionkey: "d" }, "x");
      const one = await rejectionOf(suite.clients.search.getEventJourney({ name: "events/%2Fd:first" }));
      expect(one.message).toContain("1 record has not been consumed yet, and it may be the event.");
      const second = await send({ source: "/d", id: "second", partitionkey: "d" }, "y");
      const journey = await journeyOf(suite.clients, { name: "events/%2Fd:second", position: second });
      expect(journey.lines).toEqual([`accepted ${positionOf(second)} from alice`]);
      expect(journey.inFlight).toMatchObject([
        { position: second, highWater: before.offset + 1n, logEnd: second.offset + 1n },
      ]);
      expect(second.offset - journey.inFlight[0]!.highWater!).toBe(1n);
      expect(journey.event).toMatchObject({ name: "events/%2Fd:second", dataSize: 1n, principal: "alice" });
      expect(journey.event!.cloudEvent!.data.case).toBeUndefined();
      expect(journey.unknown).toEqual([]);

      const unseen = await rejectionOf(suite.clients.search.getEventJourney({ name: "events/%2Fd:second" }));
      expect(unseen).toMatchObject({
        code: Code.NotFound,
        reason: "EVENT_NOT_FOUND",
        metadata: { in_flight: "2" },
      });
      expect(unseen.message).toContain("2 records have not been consumed yet");
      const request = { name: "events/%2Fd:second", position: first };
      const wrong = await rejectionOf(suite.clients.search.getEventJourney(request));
      expect(wrong).toMatchObject({ code: Code.InvalidArgument, violations: [{ field: "position" }] });
      expect(wrong.message).toContain("events/%2Fd:first");
    });
    expect(await untilLines("events/%2Fd:second", 2)).toHaveLength(2);
  });

  test("may be the replay of a dead letter", async () => {
    const name = "events/%2Fd:back";
    const position = await send({ source: "/d", id: "back", type: "com.example.unlucky" });
    await untilLines(name, 2);
    await whileBlocked(suite.weir.databaseUrl, async () => {
      const deadLetter = suite.nameOf(position.offset, position.partition);
      await suite.clients.deadLetters.replayDeadLetters({ names: [deadLetter], dryRun: false });
      const { lines, inFlight, stations } = await journeyOf(suite.clients, { name });
      expect(lines).toHaveLength(3);
      expect(inFlight).toMatchObject([{ position: { offset: stations[2]!.position!.offset } }]);
      // The replay's position gives the same journey.
      const again = await journeyOf(suite.clients, { name, position: stations[2]!.position! });
      expect([again.lines, again.inFlight.length]).toEqual([lines, 1]);
    });
  });

  test("is no longer in flight once the log has deleted its record", async () => {
    const name = "events/%2Fd:late";
    const position = await send({ source: "/d", id: "late", type: "com.example.unlucky" });
    await untilLines(name, 2);
    await whileBlocked(suite.weir.databaseUrl, async () => {
      const names = [suite.nameOf(position.offset, position.partition)];
      await suite.clients.deadLetters.replayDeadLetters({ names, dryRun: false });
      const { topic, partition, offset } = (await journeyOf(suite.clients, { name })).inFlight[0]!.position!;
      await deleteRecords(suite.weir, topic, partition, offset + 1n);
      const journey = await journeyOf(suite.clients, { name });
      expect([journey.lines.length, journey.inFlight]).toEqual([3, []]);
      expect(journey.unknown).toEqual([
        `The outcome of the record at "${topic}" partition ${partition} offset ${offset} is unknown: the event log deleted it before the consumer group read it.`,
      ]);
    });
  });
});
