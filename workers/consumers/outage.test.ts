import { expect, it } from "vitest";

import { createOutage } from "./outage.ts";

function start() {
  let now = 0;
  const outage = createOutage(() => now);
  function failAt(seconds: number, records = 0n): boolean {
    now = seconds * 1_000;
    outage.failed(records);
    return outage.isCutOff;
  }
  return { outage, failAt };
}

it("is cut off 30 s after the first of a run of failures, until the first success", () => {
  const { outage, failAt } = start();
  expect([failAt(100), failAt(129), failAt(130), failAt(500)]).toEqual([false, false, true, true]);
  outage.succeeded();
  expect([outage.isCutOff, failAt(501), failAt(531)]).toEqual([false, false, true]);
});

it("is not cut off while it stores records", () => {
  const { failAt } = start();
  expect([failAt(0, 1n), failAt(40, 2n), failAt(69, 2n), failAt(70, 2n)]).toEqual([
    false,
    false,
    false,
    true,
  ]);
});
