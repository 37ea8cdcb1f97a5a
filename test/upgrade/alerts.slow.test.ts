import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";

import { track } from "#core/alerts/tracking.ts";
import { MINIMUM } from "#postgres/db/version-gate.ts";

import { hasHistory } from "../support/repository.ts";
import { checkOutReleased, RELEASES } from "../support/programs/released.ts";

const trackers: Record<string, typeof track> = { new: track };
beforeAll(async () => {
  using released = await checkOutReleased(RELEASES[MINIMUM.version]);
  trackers["old"] = (await import(join(released.root, "lib/core/alerts/tracking.ts"))).track;
});

/** Returns a function in which these servers find "CODE resource" for ten minutes. It returns their events. */
function shareState() {
  let [stored, now] = ["[]", Date.UTC(2027, 0, 1)];
  return (servers: readonly string[], found: readonly string[], level = 0): string[] => {
    const events = [];
    const findings = found.map((title) => {
      const [code = "", resource = ""] = title.split(" ");
      return { code, resource, title, severity: "", detail: "", level };
    });
    for (let step = 0; step < 40; step += 1, now += 15_000) {
      const server = servers[step % servers.length]!;
      const observation = {
        server,
        findings: new Map([["check", findings]]),
        complete: new Set(["check"]),
        omitted: new Map(),
      };
      const { tracked, announcements } = trackers[server]!(JSON.parse(stored), observation, now);
      stored = JSON.stringify(tracked);
      events.push(
        ...announcements.map(
          ({ kind, finding }) => `${kind} ${finding.code} ${finding.resource || "summary"}`,
        ),
      );
    }
    return events;
  };
}

test.runIf(hasHistory())("the oldest supported release and this one continue each other's alerts", () => {
  const watch = shareState();
  expect(watch(["old"], ["FAILING a"], 1)).toEqual(["opened FAILING a"]);
  expect(watch(["old", "new"], ["FAILING a"], 1)).toEqual([]);
  expect(watch(["old", "new"], ["FAILING a"], 2)).toEqual(["opened FAILING a"]);
  expect(watch(["new"], ["DISABLED a"])).toEqual(["opened DISABLED a"]);
  expect(watch(["old", "new"], ["DISABLED a"])).toEqual([]);
  expect(watch(["old"], [])).toEqual(["resolved DISABLED a", "resolved FAILING a"]);
});

test.runIf(hasHistory()).each([
  ["old", "new"],
  ["new", "old"],
])("a summary that the %s release opened is resolved by the %s one", (first, second) => {
  const watch = shareState();
  const flood = Array.from({ length: 12 }, (_, at) => `FAILING r${at}`);
  expect(watch([first], flood)).toEqual(["opened FAILING summary"]);
  expect(watch([first, second], flood)).toEqual([]);
  expect(watch([second], [])).toEqual(["resolved FAILING summary"]);
});
