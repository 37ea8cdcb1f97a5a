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
])(
  "the observed state is %s if the desired state is %s and the workers are %j",
  ([expected, desired, states]) => {
    const members = states.map((state) => ({ state, gone: false }));
    // A dead worker's last state is ignored.
    expect(observedState([...members, { state: "STOPPING", gone: true }], desired)).toBe(expected);
  },
);

test("a joining worker is not a foreign member, although it does not know its member id yet", () => {
  const joined = [
    { id: "a", clientId: "weir" },
    { id: "b", clientId: "weir" },
    { id: "c", clientId: "intruder" },
  ];
  const worker = { memberId: "a", state: "RUNNING", gone: false } as const;
  const joining = { memberId: "", state: "STARTING", gone: false } as const;
  const foreignIds = (...members: Parameters<typeof findForeignMembers>[1]): readonly string[] =>
    findForeignMembers(joined, members, "weir").map(({ id }) => id);
  expect(foreignIds(worker, joining)).toEqual(["c"]);
  // Workers of another installation have the same client id.
  expect(foreignIds(worker)).toEqual(["b", "c"]);
  expect(foreignIds(worker, { ...joining, gone: true })).toEqual(["b", "c"]);
});
