import { randomUUID } from "node:crypto";
import { beforeAll, expect, test } from "vitest";

import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";

import { MOMENTS, NOW, TIMESTAMPS } from "../support/event-store/filter-values.ts";
import {
  commit,
  createOracle,
  offsetsOf,
  type Oracle,
  type StoreUnderTest,
} from "../support/event-store/fixture.ts";

/** Tests `timestamp()` on every kind of string that is a timestamp, or nearly one. */
export function testPayloadTimes(subject: StoreUnderTest): void {
  let matching: Oracle;
  beforeAll(async () => {
    await subject.clear();
    const time = new Date().toISOString();
    const topic = `events-${randomUUID()}`;
    const sketches = TIMESTAMPS.map((at, offset) => ({
      id: String(offset),
      time,
      topic,
      offset: BigInt(offset),
      data: Buffer.from(JSON.stringify({ at })),
    }));
    matching = createOracle(await commit(subject, sketches));
    await subject.optimize();
  });

  test.each(["=", "!=", "<", "<=", ">", ">="])(
    "timestamp() with %s agrees with core's evaluator",
    async (op) => {
      const query = { visibility: ALL_EVENTS, now: NOW, order: "time", after: undefined, size: 50 } as const;
      let matches = 0;
      for (const moment of [...MOMENTS, "now"]) {
        const filter = filterOf(`timestamp(data.at) ${op} ${moment}`);
        const { events } = await subject.store.page({ ...query, filter });
        expect(offsetsOf(events), `at ${moment}`).toEqual(offsetsOf(matching(filter)));
        matches += events.length;
      }
      expect(matches).toBeGreaterThan(MOMENTS.length);
    },
  );
}
