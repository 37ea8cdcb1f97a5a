import { expect, test } from "vitest";

import { track, type TrackedFinding } from "./tracking.ts";

const START = Date.UTC(2027, 0, 1);

/** Returns a function that observes findings with these resources at a second. Without a list, the check could not run. */
function createTracker() {
  let state: readonly TrackedFinding[] = [];
  const events: string[] = [];
  function observe(
    second: number,
    resources: readonly string[] | undefined,
    server = "one",
    leftOut: string[] = [],
  ): void {
    const found = resources?.map((resource) => ({
      code: resource[0]!,
      severity: "",
      resource,
      title: "",
      detail: `at ${second}`,
    }));
    const findings = new Map(found && [["check", found]]);
    const omitted = new Map([["check", new Set(leftOut)]]);
    const { tracked, announcements } = track(state, { server, findings, omitted }, START + second * 1_000);
    state = tracked;
    events.push(...announcements.map(({ kind, finding }) => `${second} ${kind} ${finding.resource}`));
  }
  return { observe, events, remembered: () => state.length };
}

// A character is 30 seconds: x is present, . is absent, ? could not be checked, and no server runs during a space.
test.for([
  [
    "a finding that lasts a minute is opened once, and resolved once",
    "xxxxx.....",
    ["60 opened a", "210 resolved a"],
  ],
  ["shorter ones are not announced", "xx.xx.x.x", []],
  ["a short absence does not resolve it", "xxx..x..x", ["60 opened a"]],
  ["a check that cannot run resolves nothing", "xxx????????x", ["60 opened a"]],
  ["a restart does not open it again", "xxx        xxx", ["60 opened a"]],
  ["the time without a server does not count", "x        xx.", []],
] as const)("%s", ([, timeline, expected]) => {
  const { observe, events } = createTracker();
  for (const [at, sign] of timeline.split("").entries())
    if (sign !== " ") observe(at * 30, { x: ["a"], ".": [] }[sign]);
  expect(events).toEqual(expected);
});

test("a finding that only one server has stays open until that server is gone", () => {
  const { observe, events } = createTracker();
  for (let second = 0; second < 1_200; second += 30) {
    if (second <= 600) observe(second, ["a"]);
    observe(second + 1, [], "two");
  }
  expect(events).toEqual(["60 opened a", "781 resolved a"]);
});

test("a finding that its check leaves out stays open, while another is resolved", () => {
  const { observe, events } = createTracker();
  for (let second = 0; second < 900; second += 30)
    observe(second, second < 300 ? ["a", "b"] : [], "one", second < 600 ? ["a"] : []);
  expect(events).toEqual(["60 opened a", "60 opened b", "360 resolved b", "660 resolved a"]);
});

test("a finding that comes and goes all day stays open, and is resolved and forgotten afterwards", () => {
  const { observe, events, remembered } = createTracker();
  for (let second = 0; second < 100_000; second += 30)
    observe(second, second < 86_400 && second % 600 < 300 ? ["a"] : []);
  expect(events).toHaveLength(8);
  expect(events.at(-1)).toBe("86580 resolved a");
  expect(remembered()).toBe(0);
});

test("one code opens ten findings an hour, and does not delay another", () => {
  const { observe, events } = createTracker();
  const many = Array.from({ length: 15 }, (_, at) => `a${at}`);
  for (let second = 0; second < 4_000; second += 30) observe(second, [...many, "b"]);
  expect(events).toEqual([
    ...[...many.slice(0, 10), "b"].map((resource) => `60 opened ${resource}`),
    ...many.slice(10).map((resource) => `3660 opened ${resource}`),
  ]);
});
