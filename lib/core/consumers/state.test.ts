import * as fc from "fast-check";
import { describe, expect, test } from "vitest";

import {
  commandGroup,
  type DesiredState,
  type GroupCommand,
  type MemberEvent,
  type MemberState,
  nextMemberState,
} from "./state.ts";

const DESIRED: readonly DesiredState[] = ["RUNNING", "PAUSED", "STOPPED", "RESTARTING"];

describe("a group command", () => {
  test.each<[GroupCommand, Readonly<Record<DesiredState, string>>]>([
    [
      "PAUSE",
      { RUNNING: "PAUSED", PAUSED: "PAUSED", STOPPED: "CONSUMER_STOPPED", RESTARTING: "RESTART_OPEN" },
    ],
    [
      "RESUME",
      { RUNNING: "RUNNING", PAUSED: "RUNNING", STOPPED: "CONSUMER_STOPPED", RESTARTING: "RESTART_OPEN" },
    ],
    ["STOP", { RUNNING: "STOPPED", PAUSED: "STOPPED", STOPPED: "STOPPED", RESTARTING: "STOPPED" }],
    ["START", { RUNNING: "RUNNING", PAUSED: "RUNNING", STOPPED: "RUNNING", RESTARTING: "RESTART_OPEN" }],
    [
      "RESTART",
      { RUNNING: "RESTARTING", PAUSED: "RESTARTING", STOPPED: "RESTARTING", RESTARTING: "RESTART_OPEN" },
    ],
    [
      "MOVED",
      { RUNNING: "RESTART_ENDED", PAUSED: "RESTART_ENDED", STOPPED: "RESTART_ENDED", RESTARTING: "RUNNING" },
    ],
    [
      "GIVE_UP",
      { RUNNING: "RESTART_ENDED", PAUSED: "RESTART_ENDED", STOPPED: "RESTART_ENDED", RESTARTING: "STOPPED" },
    ],
  ])("%s, in every state", (command, expected) => {
    for (const from of DESIRED) {
      const step = commandGroup(from, command);
      expect([from, "to" in step ? step.to : step.refused]).toEqual([from, expected[from]]);
    }
  });

  test("is idempotent", () => {
    const commands = ["PAUSE", "RESUME", "STOP", "START"] as const;
    const taken = DESIRED.flatMap((from) =>
      commands.flatMap((command) => {
        const once = commandGroup(from, command);
        return "to" in once ? [[once, commandGroup(once.to, command)] as const] : [];
      }),
    );
    expect(taken.map(([, twice]) => twice)).toEqual(taken.map(([once]) => once));
  });
});

const EVENTS: readonly MemberEvent[] = ["RUN", "PAUSE", "STOP", "JOINED", "LOST", "LEFT", "FAILED"];
const STATES: readonly MemberState[] = [
  "STARTING",
  "RUNNING",
  "PAUSING",
  "PAUSED",
  "STOPPING",
  "STOPPED",
  "FAILED",
];
const OUT: readonly MemberState[] = ["PAUSED", "STOPPED"];
const isOneOf = (states: readonly MemberState[], state: MemberState): boolean => states.includes(state);
const after = (from: MemberState, ...events: readonly MemberEvent[]): MemberState =>
  events.reduce(nextMemberState, from);

describe("a member", () => {
  test.each(STATES)("that is %s is stopped after STOP and LEFT", (from) => {
    expect(after(from, "STOP", "LEFT")).toBe("STOPPED");
  });

  test.each(STATES)("that is %s is paused after PAUSE and LEFT", (from) => {
    expect(after(from, "PAUSE", "LEFT")).toBe("PAUSED");
  });

  test.each(STATES)("that is %s is running after LEFT, RUN and JOINED", (from) => {
    expect(after(from, "LEFT", "RUN")).toBe("STARTING");
    expect(after(from, "LEFT", "RUN", "JOINED")).toBe("RUNNING");
  });

  test("that is leaving keeps leaving until LEFT", () => {
    for (const [from, order] of [
      ["PAUSING", "PAUSE"],
      ["STOPPING", "STOP"],
    ] as const) {
      for (const event of ["RUN", "JOINED", "LOST", "FAILED", order] as const)
        expect(after(from, event)).toBe(from);
    }
    expect(after("PAUSING", "STOP")).toBe("STOPPING");
    expect(after("STOPPING", "PAUSE")).toBe("PAUSING");
  });

  test("that has left reacts only to the group's desired state", () => {
    for (const from of OUT) {
      for (const event of ["JOINED", "LOST", "LEFT", "FAILED"] as const)
        expect(after(from, event)).toBe(from);
      expect(EVENTS.filter((event) => after(from, event) === "STARTING")).toEqual(["RUN"]);
      expect([after(from, "PAUSE"), after(from, "STOP")]).toEqual(["PAUSED", "STOPPED"]);
    }
  });

  test("that is active follows its Kafka membership and its partitions' health", () => {
    for (const from of ["STARTING", "RUNNING", "FAILED"] as const) {
      expect(after(from, "JOINED")).toBe("RUNNING");
      expect(after(from, "LOST")).toBe("STARTING");
      expect(after(from, "FAILED")).toBe("FAILED");
      // RUN changes nothing.
      expect(after(from, "RUN")).toBe(from);
      expect([after(from, "PAUSE"), after(from, "STOP"), after(from, "LEFT")]).toEqual([
        "PAUSING",
        "STOPPING",
        "STOPPED",
      ]);
    }
  });

  test("never consumes between PAUSE or STOP and the next RUN", async () => {
    const events = fc.array(fc.constantFrom(...EVENTS.filter((event) => event !== "RUN")));
    await fc.assert(
      fc.property(
        fc.constantFrom(...STATES),
        fc.constantFrom("PAUSE", "STOP"),
        events,
        (from, order, later) => {
          expect(isOneOf([...OUT, "PAUSING", "STOPPING"], after(from, order, ...later))).toBe(true);
        },
      ),
    );
  });
});
