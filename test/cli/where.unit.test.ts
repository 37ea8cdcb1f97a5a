import { stripVTControlCharacters } from "node:util";
import { create } from "@bufbuild/protobuf";
import { expect, test } from "vitest";

import { DeliveryState, ExplainDeliveryResponseSchema, NoDeliveryReason } from "#gen/weir/v1/delivery_pb.ts";
import { GetEventJourneyResponseSchema } from "#gen/weir/v1/search_pb.ts";

import { describeAnswers } from "../../cli/journey/explain.ts";
import { describeJourney, journeyAsJson } from "../../cli/journey/format.ts";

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

test.each([
  [{ state: DeliveryState.PENDING, scheduleTime: time(60) }, "not checked yet"],
  [{ state: DeliveryState.PENDING, overdue: true }, "overdue"],
  [{ state: DeliveryState.DELIVERED }, "followed up"],
])("shows the deadline of an expectation's delivery (%#)", (delivery, state) => {
  const value = { ...delivery, name: "subscriptions/a/deliveries/1", deadlineTime: time(60) };
  const journey = create(GetEventJourneyResponseSchema, {
    stations: [{ station: { case: "delivery", value } }],
  });
  expect(stripVTControlCharacters(describeJourney(journey))).toContain(
    `${state} (deadline 1970-01-01T00:01:00.123Z)`,
  );
});

test("gives the subscriptions that do not match one line", () => {
  const answers = (["OTHER_TYPE", "LATER_SUBSCRIPTION", "FILTER_MISMATCH"] as const).map((reason, at) => ({
    ...create(ExplainDeliveryResponseSchema, { reason: NoDeliveryReason[reason], message: "Why." }),
    subscription: `subscriptions/s${at}`,
  }));
  expect(stripVTControlCharacters(describeAnswers(answers))).toBe(
    "subscriptions/s1: no delivery. Why.\nNot matched by the filters of s0, s2. To see why, add --subscription ID.\n",
  );
  expect(describeAnswers(answers.slice(2))).toContain("Why.");
});
