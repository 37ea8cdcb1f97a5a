import { describe, test } from "vitest";

import { consume } from "../support/event-log/consuming.ts";
import { type LogHarness, uniqueName } from "../support/event-log/harness.ts";

/** States how a group's members and offsets are read and changed. */
export function describeGroups(harness: LogHarness): void {
  const { admin } = harness.eventLog;

  describe("a group", { concurrent: harness.isConcurrent }, () => {
    test("offsets can be moved, even for a new group, and other partitions keep theirs", async ({
      expect,
    }) => {
      const topic = await harness.topic(3);
      const group = uniqueName("group");
      expect(await admin.groupMembers(group)).toEqual([]);
      const first = new Map([
        [0, 5n],
        [2, 9_007_199_254_740_993n],
      ]);
      expect(await admin.moveOffsets(group, topic, first)).toBe(true);
      expect(await admin.committedOffsets(group, topic)).toEqual(first);
      expect(await admin.moveOffsets(group, topic, new Map([[0, 0n]]))).toBe(true);
      expect(await admin.committedOffsets(group, topic)).toEqual(new Map([...first, [0, 0n]]));
      expect(await admin.groupMembers(group)).toEqual([]);
    });

    test("offsets are not moved while the group has a member, and the member is listed", async ({
      expect,
    }) => {
      const topic = await harness.topic(1);
      await using consuming = consume(harness, topic);
      const { group, consumer } = consuming;
      await expect.poll(() => consumer.assignment.length).toBe(1);
      const [member, ...others] = await admin.groupMembers(group);
      expect(member).toEqual({
        id: consumer.memberId,
        clientId: harness.eventLog.clientId,
        host: harness.memberHost,
      });
      expect(others).toEqual([]);
      expect(await admin.moveOffsets(group, topic, new Map([[0, 0n]]))).toBe(false);
      expect(await admin.committedOffsets(group, topic)).toEqual(new Map());
      await consuming.stop();
      expect(await admin.groupMembers(group)).toEqual([]);
      expect(await admin.moveOffsets(group, topic, new Map([[0, 0n]]))).toBe(true);
    });
  });
}
