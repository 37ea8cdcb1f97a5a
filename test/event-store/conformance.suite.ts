import { describe } from "vitest";

import { testAggregates } from "./aggregates.suite.ts";
import { testChains } from "./chains.suite.ts";
import { testErasedVisibility, testErasing } from "./erasing.suite.ts";
import { type StoreUnderTest } from "../support/event-store/fixture.ts";
import { testFollowUps } from "./follow-ups.suite.ts";
import { testIdempotency } from "./idempotency.suite.ts";
import { testLog } from "./log.suite.ts";
import { testLookups } from "./lookups.suite.ts";
import { testPages } from "./pages.suite.ts";
import { testPayloadTimes } from "./payload-times.suite.ts";
import { testPayloads } from "./payloads.suite.ts";
import { testRetention } from "./retention.suite.ts";
import { testSearches } from "./searches.suite.ts";
import { testTenants } from "./tenants.suite.ts";
import { testTimes } from "./times.suite.ts";
import { testTypes } from "./types.suite.ts";
import { testWriting } from "./writing.suite.ts";

const MAIN_PARTS = {
  writing: testWriting,
  lookups: testLookups,
  pages: testPages,
  searches: testSearches,
  payloads: testPayloads,
  "times in payloads": testPayloadTimes,
  log: testLog,
  types: testTypes,
  erasing: testErasing,
  "who sees an erased event": testErasedVisibility,
  idempotency: testIdempotency,
};

const SLOW_PARTS = {
  aggregates: testAggregates,
  tenants: testTenants,
  chains: testChains,
  "follow-ups": testFollowUps,
  retention: testRetention,
  times: testTimes,
};

const PARTS = { main: MAIN_PARTS, slow: SLOW_PARTS, all: { ...MAIN_PARTS, ...SLOW_PARTS } };

/** Which of the conformance tests a file runs. */
export type Parts = "main" | "slow" | "all";

/** Defines the tests that every event store must pass. They run in order, and read `subject` only once they start. */
export function testEventStore(subject: StoreUnderTest, parts: Parts = "all"): void {
  describe.each(Object.entries(PARTS[parts]))("%s", (_, defineTests) => {
    defineTests(subject);
  });
}
