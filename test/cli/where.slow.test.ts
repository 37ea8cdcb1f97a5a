/** @module-tag kafka */
import { tmpdir } from "node:os";
import { stripVTControlCharacters } from "node:util";
import { create } from "@bufbuild/protobuf";
import { afterAll, beforeAll, expect, test } from "vitest";

import { GetEventJourneyResponseSchema } from "#gen/weir/v1/search_pb.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { transaction } from "#postgres/db/tx.ts";

import { describeJourney, journeyAsJson } from "../../cli/journey/format.ts";
import { openDatabase, sketchEvent } from "../postgres/fixture.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { type Run, startCommand } from "./command.ts";

let weir: Weir;
let token: string;
beforeAll(async () => {
  weir = await startWeir();
  token = await weir.token({ scope: "events.read" });
  await using database = openDatabase(weir.databaseUrl);
  const stored = [
    { id: "order 1", offset: 7n },
    { id: "twice", offset: 8n, time: "2026-11-01T09:30:00.123456Z" },
    { id: "twice", offset: 9n, time: "2026-11-01T09:30:00.123457Z" },
  ].map((sketch) => sketchEvent({ source: "/shop", topic: weir.topic, ...sketch }));
  await transaction(database, (tx) => insertEvents(tx, stored));
});
afterAll(() => weir[Symbol.asyncDispose]());

function run(...args: readonly string[]): Promise<Run> {
  const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: token };
  return startCommand(["where", ...args], { cwd: tmpdir(), env }).ended;
}

test("prints the journey as lines of JSON in a pipe, by name and by source and id", async () => {
  for (const args of [
    ["events/%2Fshop:order%201"],
    ["/shop", "order 1"],
    ["/shop", "order 1", "--at", `${weir.topic}/0/7`],
  ]) {
    const { code, stdout, stderr } = await run(...args);
    expect([code, stderr]).toEqual([0, ""]);
    expect(stdout).not.toContain("$");
    const lines = stdout.trim().split("\n");
    expect(lines.map((line) => JSON.parse(line) as unknown)).toMatchObject([
      { position: { topic: weir.topic, offset: "7" }, accepted: { principal: "alice" } },
      { position: { topic: weir.topic, offset: "7" }, stored: {} },
    ]);
  }
});

test("distinguishes events with the same name by their full-precision time", async () => {
  const linesAt = async (time: string): Promise<readonly unknown[]> => {
    const { code, stdout } = await run("/shop", "twice", "--time", time);
    expect(code).toBe(0);
    return stdout.split("\n").flatMap((line) => (line === "" ? [] : [JSON.parse(line) as unknown]));
  };
  const other = (await linesAt("2026-11-01T10:30:00.123456+01:00")).at(-1) as { readonly otherTime: string };
  expect(other).toEqual({ otherTime: "2026-11-01T09:30:00.123457Z" });
  expect((await linesAt(other.otherTime)).at(-1)).toEqual({ otherTime: "2026-11-01T09:30:00.123456Z" });
  // A time without an offset is not read as local time.
  expect(await run("/shop", "twice", "--time", "2026-11-01T09:30:00.123456")).toMatchObject({ code: 2 });
});

test("exits with 1 for an unknown event, and with 2 for invalid arguments", async () => {
  const unseen = await run("/shop", "none");
  expect([unseen.code, unseen.stdout]).toEqual([1, ""]);
  expect(unseen.stderr).toContain("was not found among stored events");
  expect(unseen.stderr).toContain("add --at TOPIC/PARTITION/OFFSET");
  expect((await run("/shop", "order 1", "--time", "1970-01-01T00:00:00Z")).code).toBe(1);
  for (const args of [
    [],
    ["a", "b", "c"],
    ["/shop", "order 1", "--at", "somewhere"],
    ["/shop", "order 1", "--time", "once"],
    ["not a name"],
  ])
    expect(await run(...args)).toMatchObject({ code: 2, stdout: "" });
});

const time = (seconds: number) => ({ seconds: BigInt(seconds), nanos: 123_456_789 });
const at = (offset: bigint) => ({ topic: "events", partition: 3, offset });

test("formats a journey with one line per station, followed by what is unknown", () => {
  const journey = create(GetEventJourneyResponseSchema, {
    stations: [
      { time: time(0), position: at(1n), station: { case: "accepted", value: { principal: "alice" } } },
      {
        time: time(1),
        position: at(1n),
        station: {
          case: "deadLettered",
          value: {
            deadLetter: "deadLetters/g:events:3:1",
            reason: "UNPERSISTABLE",
            detail: "no\u009b2J\u202e",
            attempt: 0,
          },
        },
      },
      {
        time: time(2),
        position: at(9n),
        station: { case: "replayed", value: { principal: "bob", cause: "redrives/1", attempt: 1 } },
      },
      { station: { case: "replayed", value: {} } },
      { time: time(2), position: at(1n), station: { case: "dismissed", value: { principal: "eve" } } },
      { time: time(3), position: at(9n), station: { case: "stored", value: {} } },
      { time: time(4), position: at(10n), station: { case: "duplicate", value: {} } },
      { time: time(5), position: at(11n), station: { case: "duplicate", value: { differs: true } } },
      { time: time(6), position: at(12n), station: { case: "skipped", value: { kind: "LOST" } } },
      { time: time(7) },
    ],
    inFlight: [{ position: at(13n), highWater: 12n, logEnd: 20n }, { position: at(14n) }],
    otherTimes: [time(-1)],
    truncated: true,
    unknown: ["What the log has: Kafka cannot be reached."],
  });
  expect(stripVTControlCharacters(describeJourney(journey))).toBe(
    `1970-01-01T00:00:00.123Z  accepted by alice events/3/1
1970-01-01T00:00:01.123Z  dead-lettered: UNPERSISTABLE, no\ufffd2J\ufffd (deadLetters/g:events:3:1) events/3/1
1970-01-01T00:00:02.123Z  replayed by bob in redrives/1 events/3/9
time unknown              replayed
1970-01-01T00:00:02.123Z  dead letter dismissed by eve events/3/1
1970-01-01T00:00:03.123Z  stored events/3/9
1970-01-01T00:00:04.123Z  identical duplicate events/3/10
1970-01-01T00:00:05.123Z  duplicate with different content: not stored events/3/11
1970-01-01T00:00:06.123Z  skipped: LOST events/3/12
1970-01-01T00:00:07.123Z  unknown step (upgrade weir to see it)
in flight events/3/13; 1 ahead of it, 8 unconsumed in its partition
in flight events/3/14
The journey is truncated: not all steps are shown.
Unknown: What the log has: Kafka cannot be reached.
Another event with this name has the time 1969-12-31T23:59:59.123456789Z. Use --time to see it.
`,
  );
  expect(journeyAsJson(journey)).toContain(String.raw`"detail":"no\u009b2J`);
  expect(
    journeyAsJson(journey)
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line) as unknown),
  ).toMatchObject([
    { time: "1970-01-01T00:00:00.123Z", position: { offset: "1" }, accepted: { principal: "alice" } },
    { deadLettered: { reason: "UNPERSISTABLE" } },
    { position: { offset: "9" }, replayed: { principal: "bob", cause: "redrives/1", attempt: 1 } },
    { replayed: {} },
    { dismissed: { principal: "eve" } },
    { stored: {} },
    { duplicate: { differs: false } },
    { duplicate: { differs: true } },
    { skipped: { kind: "LOST" } },
    { time: "1970-01-01T00:00:07.123Z" },
    { inFlight: { position: { offset: "13" }, highWater: "12", logEnd: "20" } },
    { inFlight: { position: { offset: "14" } } },
    { truncated: true },
    { unknown: "What the log has: Kafka cannot be reached." },
    { otherTime: "1969-12-31T23:59:59.123456789Z" },
  ]);
});
