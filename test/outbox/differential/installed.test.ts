import { SERVICE_NAMES, testDifferences } from "./differential.suite.ts";

// Kysely's dialect for postgres.js needs postgres.js 3, which only the release tier installs.
testDifferences(SERVICE_NAMES.filter((name) => name !== "Kysely on postgres.js"));
