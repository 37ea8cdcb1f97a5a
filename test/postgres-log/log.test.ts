import { afterAll } from "vitest";

import { describeEventLog } from "../event-log/conformance.suite.ts";
import { createTestDatabase } from "../support/database.ts";
import { openHarness } from "../support/event-log/postgres-harness.ts";

const database = await createTestDatabase();
const harness = openHarness(database.url);
afterAll(async () => {
  await harness[Symbol.asyncDispose]();
  await database[Symbol.asyncDispose]();
});

describeEventLog(harness);
