import { describe } from "vitest";

import {
  installForSuite,
  OLDER_LIBRARIES,
  OLDEST_KYSELY,
  WITH_POSTGRES_JS_3,
} from "../../support/outbox/library-versions.ts";
import { SERVICE_NAMES, testDifferences } from "./differential.suite.ts";

describe("in versions that are about a year old", () => {
  testDifferences(SERVICE_NAMES, installForSuite(OLDER_LIBRARIES));
});

describe("with the oldest Kysely", () => {
  testDifferences(["Kysely on pg"], installForSuite(OLDEST_KYSELY));
});

describe("with the latest postgres.js 3", () => {
  testDifferences(["postgres.js"], installForSuite(WITH_POSTGRES_JS_3));
});
