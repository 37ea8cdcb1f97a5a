import * as fc from "fast-check";
import { expect, test } from "vitest";

import { type Announcement, keyOf, type TrackedFinding } from "./state.ts";
import { track } from "./tracking.ts";

const START = Date.UTC(2027, 0, 1);

/** A finding is written as "resource", "resource:CODE", "resource:CODE:level" or "resource:CODE:level:newestAt", which is also its title. */
function parse(title: string) {
  const [resource = "", code = "FAILING", level = 0, newestAt = 0] = title.split(":");
  return {
    code,
    severity: "",
    resource,
    title,
    detail: "",
    level: Number(level),
    newestAt: Number(newestAt),
  };
}

function createTracker() {
  let state: readonly TrackedFinding[] = [];
  let clock = 0;
  const [events, messages]: [string[], Announcement[]] = [[], []];
  /** Without a list, the check could not run. */
  function observe(
    second: number,
    found: readonly string[] | undefined,
    server = "one",
    isComplete = true,
  ): void {
    const findings = new Map(found && [["check", found.map(parse)]]);
    const complete = new Set(isComplete ? findings.keys() : []);
    const { tracked, announcements } = track(state, { server, findings, complete }, START + second * 1_000);
    state = tracked;
    messages.push(...announcements);
    for (const { kind, finding } of announcements)
      events.push(
        `${second} ${kind} ${finding.resources ? `${finding.resources.length} ${finding.code}` : finding.title}`,
      );
  }
  /** Observes the same findings every 30 seconds. */
  function keep(
    minutes: number,
    found: readonly string[] | undefined,
    server = "one",
    isComplete = true,
  ): void {
    for (const end = clock + minutes * 60; clock < end; clock += 30)
      observe(clock, found, server, isComplete);
  }
  return { observe, keep, events, messages, remembered: () => state.length };
}

const many = (count: number, rest = "") => Array.from({ length: count }, (_, at) => `r${at}${rest}`);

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

test("new cases are announced once, five minutes after the last alert, and dismissed cases are not", () => {
  const { keep, events, messages } = createTracker();
  keep(2, ["a:OVERDUE:0:1"]);
  keep(120, ["a:OVERDUE:0:6"]);
  keep(120, ["a:OVERDUE:0:5"]);
  expect(events).toEqual(["60 opened a:OVERDUE:0:1", "360 opened a:OVERDUE:0:6"]);
  expect(messages[1]!.finding.detail).toContain("new cases");
});

test("a steady stream of new cases slows down to one alert an hour", () => {
  const { keep, events } = createTracker();
  for (let minute = 0; minute < 240; minute++) keep(1, [`a:OVERDUE:0:${minute}`]);
  expect(events.map((each) => Number(each.split(" ")[0]) / 60)).toEqual([1, 6, 12, 24, 48, 96, 156, 216]);
});

test("an incomplete list opens findings, and resolves none", () => {
  const { keep, events } = createTracker();
  keep(5, ["a"]);
  keep(5, ["b"], "one", false);
  keep(5, ["b"]);
  expect(events).toEqual(["60 opened a", "360 opened b", "660 resolved a"]);
});

test("a finding that comes and goes all day stays open, and is resolved and forgotten afterwards", () => {
  const { observe, events, remembered } = createTracker();
  for (let second = 0; second < 100_000; second += 30)
    observe(second, second < 86_400 && second % 600 < 300 ? ["a"] : []);
  expect(events).toHaveLength(8);
  expect(events.at(-1)).toBe("86580 resolved a");
  expect(remembered()).toBe(0);
});

// Each list of findings lasts for ten minutes.
test.for<[string, string[][], string[]]>([
  [
    "each outage after a rejected event is announced",
    [["a:F:1"], ["a:F:4"], ["a:F:1"], ["a:F:4"]],
    ["60 opened a:F:1", "660 opened a:F:4", "1260 opened a:F:1", "1860 opened a:F:4"],
  ],
  [
    "each code is resolved only when its resource is clear",
    [["a"], ["a:DISABLED"], []],
    ["60 opened a", "660 opened a:DISABLED", "1260 resolved a:DISABLED", "1260 resolved a"],
  ],
  [
    "a code that returns before it was resolved is announced",
    [["a"], ["a:DISABLED"], ["a"]],
    ["60 opened a", "660 opened a:DISABLED", "1260 opened a"],
  ],
  [
    "when the latest finding ends, the remaining one is repeated",
    [["a"], ["a", "a:STUCK"], ["a"]],
    ["60 opened a", "660 opened a:STUCK", "1260 opened a"],
  ],
  [
    "findings without a resource do not wait for each other",
    [[":A", ":B"], [":B"]],
    ["60 opened :A", "60 opened :B", "660 resolved :A"],
  ],
  ["ten findings are no flood", [many(10)], many(10).map((each) => `60 opened ${each}`)],
  [
    "a flood is one summary, beside another code and a later problem",
    [
      [...many(12), "b:B"],
      [...many(13), "b:B"],
      ["r12", "b:B"],
    ],
    ["60 opened 12 FAILING", "60 opened b:B", "660 opened r12", "1260 resolved 0 FAILING"],
  ],
  [
    "a summary is repeated when it becomes worse, and when it shrinks",
    [many(12, ":F:1"), many(12, ":F:2"), many(3, ":F:2"), []],
    ["60 opened 12 F", "660 opened 12 F", "1260 opened 3 F", "1860 resolved 0 F"],
  ],
  [
    "a summary is not resolved while its resources have another finding",
    [many(12), many(12, ":DISABLED")],
    ["60 opened 12 FAILING", "660 opened 12 DISABLED"],
  ],
])("%s", ([, phases, expected]) => {
  const { keep, events } = createTracker();
  for (const found of phases) keep(10, found);
  expect(events).toEqual(expected);
});

test("a level that rises and falls all day is soon announced no more", () => {
  const { keep, events } = createTracker();
  for (let turn = 0; turn < 288; turn += 1) keep(5, [`a:F:${turn % 2}`]);
  expect(events).toHaveLength(8);
  expect(events.at(-1)).toContain("a:F:1");
});

/** Sets or removes one code on a range of resources, and lets time pass. */
const change = fc.record({
  code: fc.constantFrom("A", "B"),
  level: fc.constantFrom(0, 1, 2, undefined, undefined),
  from: fc.nat(3),
  count: fc.constantFrom(1, 2, 12, 15),
  minutes: fc.constantFrom(0, 0.5, 1, 1.5, 3, 7),
  server: fc.constantFrom("one", "two"),
  check: fc.constantFrom("complete", "complete", "complete", "incomplete", "failed"),
});

/** What a program that pairs the events holds open. */
function openAfter(messages: readonly Announcement[]) {
  const open = new Map<string, Announcement["finding"]>();
  for (const { kind, finding } of messages) {
    if (kind === "opened") open.set(keyOf(finding), finding);
    else if (!open.delete(keyOf(finding))) throw new Error(`${keyOf(finding)} was resolved, but not open.`);
  }
  return [...open.values()];
}

test(
  "after any history, the last message about each resource is true once things have settled",
  { tags: "slow" },
  async () => {
    const property = fc.property(fc.array(change, { maxLength: 25, size: "max" }), (history) => {
      const { keep, messages } = createTracker();
      const world = new Map<string, string>();
      for (const { code, level, from, count, minutes, server, check } of history) {
        for (const key of many(from + count, `:${code}`).slice(from)) {
          if (level === undefined) world.delete(key);
          else world.set(key, `${key}:${level}`);
        }
        const found = [...world.values()].slice(0, check === "complete" ? Infinity : 3);
        keep(minutes, check === "failed" ? undefined : found, server, check === "complete");
      }
      keep(75, [...world.values()]);

      const open = openAfter(messages);
      for (const resource of many(18)) {
        const truth = [...world.values()].map(parse).filter((each) => each.resource === resource);
        const isAbout = (each: Announcement["finding"]) =>
          (each.resources ?? [each.resource]).includes(resource);
        const codes = open.filter(isAbout).map(({ code }) => code);
        expect(codes).toEqual(expect.arrayContaining(truth.map(({ code }) => code)));
        expect(codes.length > 0).toBe(truth.length > 0);
        if (truth.length === 0) continue;
        const { kind, finding } = messages.findLast((each) => isAbout(each.finding))!;
        expect(kind).toBe("opened");
        const said = `${finding.title} ${finding.detail}`.match(new RegExp(`${resource}:\\w:\\d`, "g")) ?? [];
        expect(truth.map(({ title }) => title)).toEqual(expect.arrayContaining(said));
      }
      keep(75, []);
      expect(openAfter(messages)).toEqual([]);
    });
    await fc.assert(property);
  },
);
