import { expect, test } from "vitest";

import { type StatusFinding } from "../status/finding.ts";
import { withLikelyCauses } from "./likely-causes.ts";

const about = { status: "warning", resource: "", title: "", message: "Silent." } as const;

function causesOf(filter: string, ...others: StatusFinding[]): string {
  const silent = {
    ...about,
    code: "SUBSCRIPTION_SILENT",
    missingFilter: filter,
  };
  const findings = new Map([["subscriptions", [silent, ...others]]]);
  return withLikelyCauses(findings, ["stripe"]).get("subscriptions")![0]!.message;
}

test.each([
  ["", true],
  ["type = paid", true],
  ['principal = "sources/stripe" type = paid', true],
  ['source = "/sources/*"', true],
  ['source = "/storage" OR type = paid', true],
  ['source = "/storage"', false],
  ['principal = "sources/github" type = push', false],
  ['source != "/sources/*"', false],
])("a source that rejects is named for the filter %j: %s", (filter, isNamed) => {
  expect(causesOf(filter)).toBe(
    isNamed ? "Silent. A likely cause: sources/stripe rejects requests." : "Silent.",
  );
});

test("outboxes and dead letters are named whatever the filter is", () => {
  const outbox = { ...about, code: "OUTBOX_NOT_RELAYED", resource: "outboxes/shop" };
  expect(causesOf('source = "/storage"', outbox, { ...about, code: "DEAD_LETTERS_UNRESOLVED" })).toBe(
    "Silent. Likely causes: outboxes/shop is not being relayed; there are unresolved dead letters.",
  );
});
