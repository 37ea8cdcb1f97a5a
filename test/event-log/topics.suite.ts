import { describe, test } from "vitest";

import { TopicMismatchError } from "#event-log/errors.ts";
import { loadConfig } from "#runtime/config.ts";
import { silentLogger } from "#runtime/log.ts";

import { consume } from "../support/event-log/consuming.ts";
import { type LogHarness, publishAll, textRecord, uniqueName } from "../support/event-log/harness.ts";

/** States how topics are set up, probed and told apart. */
export function describeTopics(harness: LogHarness): void {
  const { admin } = harness.eventLog;

  const publish = (topic: string, count: number): Promise<void> =>
    publishAll(
      harness,
      Array.from({ length: count }, (_, index) => textRecord(topic, 0, String(index))),
    );
  const idOf = async (topic: string, partition = 0): Promise<string | undefined> =>
    (await admin.logRanges(topic)).get(partition)?.topicId;

  describe("topics", { concurrent: harness.isConcurrent }, () => {
    test("can be created by several processes at once, and their partition count is then fixed", async ({
      expect,
    }) => {
      const [events, deadLetters] = [uniqueName("events"), uniqueName("dlq")];
      const settings = {
        ...loadConfig(["topics"], {}).topics,
        events,
        eventsPartitions: 4,
        deadLetters,
        deadLettersPartitions: 2,
      };
      await using _topics = harness.owning(events, deadLetters);
      await using eventLog = await harness.open(settings);
      expect(await admin.hasTopic(events)).toBe(false);
      expect(await admin.isCompacted(events)).toBeUndefined();
      await Promise.all([1, 2, 3].map(() => eventLog.ensureTopics(silentLogger)));
      expect([(await admin.logRanges(events)).size, (await admin.logRanges(deadLetters)).size]).toEqual([
        4, 2,
      ]);
      expect(await admin.longestRetention({ name: events, retentionMs: 1 })).toBe(
        eventLog.topics[0].retentionMs,
      );
      expect(await admin.isCompacted(events)).toBe(false);
      await using other = await harness.open({ ...settings, eventsPartitions: 3 });
      await expect(other.ensureTopics(silentLogger)).rejects.toThrow(TopicMismatchError);
    });

    test("are probed, with the reason if one cannot accept writes", async ({ expect }) => {
      const topic = await harness.topic(1);
      expect(await admin.probe([topic])).toBeUndefined();
      expect(await admin.probe([topic, uniqueName("missing")])).toMatch(harness.missingTopic);
      expect(await admin.probe([topic])).toBeUndefined();
      await using unreachable = await harness.openUnreachable();
      expect(await unreachable.admin.probe([topic])).toMatch(/ECONNREFUSED$/);
    });

    test("have one id, which changes when they are recreated", async ({ expect }) => {
      const topic = await harness.topic(2);
      const id = await idOf(topic);
      expect(await idOf(topic, 1)).toBe(id);
      await harness.recreateTopic(topic, 2);
      expect([id, undefined]).not.toContain(await idOf(topic));
    });

    test("have no offsets if they are missing", async ({ expect }) => {
      await expect(admin.logRanges(uniqueName("missing"))).rejects.toThrow(/missing/);
    });

    test("are reopened by a consumer when they are recreated, even if the new log is already longer", async ({
      expect,
    }) => {
      const topic = await harness.topic(1);
      await publish(topic, 5);
      await using consuming = consume(harness, topic, {}, { stuckMs: 2_000 });
      await expect.poll(() => consuming.values()).toHaveLength(5);
      const first = consuming.assigned[0]![1].topicId;
      await harness.recreateTopic(topic, 1);
      await publish(topic, 20);
      await expect.poll(() => consuming.assigned.at(-1)?.[1].topicId).not.toBe(first);
      expect(first).toBeDefined();
    });
  });
}
