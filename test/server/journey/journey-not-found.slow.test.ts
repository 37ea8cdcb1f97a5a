import { Code } from "@connectrpc/connect";
import { describe, expect, test } from "vitest";

import { createClients, rejectionOf } from "../../support/server/clients.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import { sql, usePoisoned } from "../../support/server/poison.ts";

const soon = { timeout: 30_000 };
const suite = usePoisoned(() => ({ serve: true }));

describe("the journey of an unknown event", () => {
  test("reports the lag and what is at the position, and does not mention retention while it is off", async () => {
    const name = "events/%2Fnobody:nothing";
    const request = (): ReturnType<typeof rejectionOf> =>
      rejectionOf(suite.clients.search.getEventJourney({ name }));
    await expect.poll(async () => (await request()).metadata["in_flight"], soon).toBe("0");
    const plain = await request();
    expect(plain).toMatchObject({
      code: Code.NotFound,
      reason: "EVENT_NOT_FOUND",
      metadata: {
        in_flight: "0",
        kept_since: expect.stringMatching(/^\d{4}-\d{2}$/) as string,
        kept_since_day: expect.stringMatching(/^\d{4}-\d{2}-01$/) as string,
      },
    });
    expect(plain.message).toMatch(
      /^Event "events\/%2Fnobody:nothing" was not found .*WEIR_OUTBOXES.*All records in the topic have been consumed\.$/,
    );
    const position = { topic: suite.weir.topic, partition: 0, offset: 2n ** 63n - 1n };
    const beyond = await rejectionOf(suite.clients.search.getEventJourney({ name, position }));
    expect(beyond.message).toMatch(
      /There is no record at "\S+" partition 0 offset 9223372036854775807\. The partition's log start offset is 0 and its log end offset is \d+\./,
    );
    const event = toMessage(sketch({ source: "/a", id: "stored" }));
    await suite.clients.ingest.createEvent({ event });
    const stored = { name: "events/%2Fa:stored" };
    await expect
      .poll(() => suite.clients.search.getEvent(stored).then(Boolean, () => false), soon)
      .toBe(true);
    const other = await rejectionOf(
      suite.clients.search.getEventJourney({ ...stored, time: { seconds: 1n } }),
    );
    expect(other).toMatchObject({ metadata: { other_times: "1" } });
    expect(other.message).toContain("Events with this name and a different time: 1.");
    const elsewhere = { topic: suite.weir.deadLetterTopic, partition: 0, offset: 0n };
    const foreign = await rejectionOf(suite.clients.search.getEventJourney({ name, position: elsewhere }));
    expect(foreign.message).toContain(`this server only reads ${suite.weir.topic},`);
    const far = { topic: suite.weir.topic, partition: 2 ** 31 - 1, offset: 0n };
    expect((await rejectionOf(suite.clients.search.getEventJourney({ name, position: far }))).code).toBe(
      Code.NotFound,
    );
  });

  test("reports no lag if the checkpoints were cleared", async () => {
    const receipt = await suite.clients.ingest.createEvent({ event: toMessage(sketch({ source: "/a" })) });
    const { partition, offset } = receipt.receipt!.position!;
    const passed = (): Promise<readonly object[]> =>
      sql(suite.weir, "select from consumer.checkpoint where partition = $1 and high_water > $2", [
        partition,
        offset,
      ]);
    await expect.poll(async () => (await passed()).length, soon).toBe(1);
    await sql(suite.weir, "update consumer.checkpoint set next_offset = null, high_water = null");
    const request = { name: "events/%2Fnobody:nothing" };
    const rejection = await rejectionOf(suite.clients.search.getEventJourney(request));
    expect(rejection.metadata["in_flight"]).toBeUndefined();
    expect(rejection.message).toContain(
      "unknown how many events are not stored yet: the consumer group has no checkpoint for some partitions",
    );
  });

  const INVALID_NAMES = [
    "",
    "events/a",
    "events/a:b:c",
    "events/a%00:b",
    "events/a:%ff",
    "deadLetters/a:b:0:0",
  ];
  test.each(INVALID_NAMES)("is rejected for the invalid name %j", async (name) => {
    const rejection = await rejectionOf(suite.clients.search.getEventJourney({ name }));
    expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_NAME" });
  });

  test("is rejected with every violation if the request is invalid", async () => {
    const position = { topic: "a\0b", partition: -1, offset: -1n };
    const rejection = await rejectionOf(
      suite.clients.search.getEventJourney({ name: "x", time: { seconds: 1n, nanos: -1 }, position }),
    );
    expect(rejection.code).toBe(Code.InvalidArgument);
    expect(rejection.violations.map(({ field, reason }) => `${field} ${reason}`)).toEqual([
      "name INVALID_NAME",
      "time INVALID_REQUEST",
      "position.topic INVALID_REQUEST",
      "position.partition INVALID_REQUEST",
      "position.offset INVALID_REQUEST",
    ]);
    const empty = { name: "events/a:b", position: {} };
    expect((await rejectionOf(suite.clients.search.getEventJourney(empty))).violations).toMatchObject([
      { field: "position.topic" },
    ]);
  });

  test.each([
    ["quotes", "events/%27%3B%20drop%20table%20x:%22"],
    ["four-byte characters", "events/%F0%9F%92%A9:a"],
    ["an overlong id", `events/a:${"b".repeat(5_000)}`],
  ])("is NOT_FOUND for a name with %s", async (_, name) => {
    const rejection = await rejectionOf(suite.clients.search.getEventJourney({ name }));
    expect(rejection).toMatchObject({ code: Code.NotFound, reason: "EVENT_NOT_FOUND" });
    expect(rejection.message.length).toBeLessThan(1_000);
  });

  test("requires the events.read scope", async () => {
    const writer = createClients(suite.weir.baseUrl, await suite.weir.token({ scope: "events.write" }));
    const rejection = await rejectionOf(writer.search.getEventJourney({ name: "events/a:b" }));
    expect(rejection.code).toBe(Code.PermissionDenied);
  });
});
