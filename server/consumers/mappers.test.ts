import { expect, test } from "vitest";

import { type DesiredState, type MemberState } from "#core/consumers/state.ts";

import { findForeignMembers, observedState } from "./mappers.ts";

test.for<
  readonly [expected: MemberState | undefined, desired: DesiredState, members: readonly MemberState[]]
>([
  [undefined, "RUNNING", []],
  ["RUNNING", "RUNNING", ["RUNNING", "RUNNING"]],
  ["STARTING", "RUNNING", ["RUNNING", "STARTING", "FAILED"]],
  ["FAILED", "RUNNING", ["RUNNING", "FAILED"]],
  ["PAUSED", "RUNNING", ["RUNNING", "PAUSED"]],
  ["RUNNING", "PAUSED", ["RUNNING", "PAUSED"]],
  ["PAUSING", "PAUSED", ["PAUSED", "PAUSING"]],
  ["PAUSED", "PAUSED", ["PAUSED", "PAUSED"]],
  ["STOPPED", "RESTARTING", ["STOPPED", "STOPPED"]],
])("a group is %s that is to be %s and whose workers are %j", ([expected, desired, states]) => {
  const members = states.map((state) => ({ state, gone: false }));
  // What a dead one said last is not how the group is.
  expect(observedState([...members, { state: "STOPPING", gone: true }], desired)).toBe(expected);
});

test("a worker that is joining is no stranger, though it does not know yet by what id Kafka knows it", () => {
  const joined = [
    { id: "a", clientId: "weir" },
    { id: "b", clientId: "weir" },
    { id: "c", clientId: "intruder" },
  ];
  const worker = { memberId: "a", state: "RUNNING", gone: false } as const;
  const joining = { memberId: "", state: "STARTING", gone: false } as const;
  const strangers = (...members: Parameters<typeof findForeignMembers>[1]): readonly string[] =>
    findForeignMembers(joined, members, "weir").map(({ id }) => id);
  expect(strangers(worker, joining)).toEqual(["c"]);
  // Workers of another installation have the name, too.
  expect(strangers(worker)).toEqual(["b", "c"]);
  expect(strangers(worker, { ...joining, gone: true })).toEqual(["b", "c"]);
});
