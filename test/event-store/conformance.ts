import { describe } from "vitest";

import { testChains } from "./chains.ts";
import { testErasedVisibility, testErasing } from "./erasing.ts";
import { type StoreUnderTest } from "./fixture.ts";
import { testFollowUps } from "./follow-ups.ts";
import { testIdempotency } from "./idempotency.ts";
import { testLog } from "./log.ts";
import { testLookups } from "./lookups.ts";
import { testPages } from "./pages.ts";
import { testPayloads } from "./payloads.ts";
import { testRetention } from "./retention.ts";
import { testSearches } from "./searches.ts";
import { testTenants } from "./tenants.ts";
import { testTimes } from "./times.ts";
import { testTypes } from "./types.ts";
import { testWriting } from "./writing.ts";

/** Defines the tests that every event store must pass. They run in order, and read `subject` only once they start. */
export function testEventStore(subject: StoreUnderTest): void {
  const parts = {
    writing: testWriting,
    lookups: testLookups,
    pages: testPages,
    searches: testSearches,
    payloads: testPayloads,
    log: testLog,
    types: testTypes,
    erasing: testErasing,
    "who sees an erased event": testErasedVisibility,
    tenants: testTenants,
    chains: testChains,
    "follow-ups": testFollowUps,
    retention: testRetention,
    times: testTimes,
    idempotency: testIdempotency,
  };
  describe.each(Object.entries(parts))("%s", (_, defineTests) => {
    defineTests(subject);
  });
}
