import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";

import { offsetsOf, type StoreUnderTest } from "./fixture.ts";
import { commit } from "./log.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";

const DAY_MS = 86_400_000;

/** Tests `StoreMaintenance`. */
export function testRetention(subject: StoreUnderTest): void {
  test("old events expire once Kafka no longer has them, and the log floor passes them", async () => {
    const { store, maintenance } = subject;
    await subject.clear();
    const [topic, now] = [`events-${randomUUID()}`, Date.now()];
    const daysAgo = (days: number): Date => new Date(now - days * DAY_MS);
    const [old] = await commit(
      subject,
      [90, 1].map((days, offset) => ({ topic, offset: BigInt(offset), time: daysAgo(days).toISOString() })),
    );
    const expire = async (loggedSince: Date): Promise<readonly bigint[]> => {
      await maintenance.expire(
        { cutoff: daysAgo(30), loggedSince, drop: true },
        new AbortController().signal,
      );
      return offsetsOf(
        (
          await store.page({
            visibility: ALL_EVENTS,
            filter: undefined,
            now,
            order: "time",
            after: undefined,
            size: 9,
          })
        ).events,
      );
    };
    expect(await maintenance.retentionTime(daysAgo(-400))).toEqual(daysAgo(1));

    expect(await expire(daysAgo(7))).toEqual([0n, 1n]);
    expect(await store.logFloor(topic)).toEqual({ offsets: new Map(), receiveTime: undefined });
    expect(await store.retained(topic)).toMatchObject({ hasRemovedEvents: false });

    expect(await expire(daysAgo(-1))).toEqual([1n]);
    expect(await store.get({ source: "/test", id: old!.event.id }, ALL_EVENTS)).toBeUndefined();
    expect(await store.logFloor(topic)).toEqual({
      offsets: new Map([[0, 1n]]),
      receiveTime: old!.acceptTime,
    });
    expect(await store.retained(topic)).toMatchObject({ hasRemovedEvents: true });
  });
}
