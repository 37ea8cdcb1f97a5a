import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { migrate } from "#event-store/setup.ts";

import { createTestDatabase } from "../../support/database.ts";
import { silentLogger } from "../../support/logger.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { findFoldingErrors } from "./case-folding.ts";
import { renderSchema } from "./catalog.ts";
import { diagnose } from "../../support/postgres/diagnose.ts";
import { describeNetworkCut } from "./network-cut.suite.ts";
import { startOtherServer } from "../../support/postgres/other-server.ts";
import {
  createOwnedDatabase,
  type OwnedDatabase,
  unusualDefaultsOf,
} from "../../support/postgres/owned-database.ts";
import { EXPECTED_ROUND_TRIP, runRoundTrip } from "./round-trip.ts";

/** Includes downloading the server. */
export const SLOW_MS = 180_000;

/** Defines the tests of a supported version, on the event log of the calling file. */
export function describeVersion(version: 16 | 17 | 19): void {
  describe(`PostgreSQL ${version} with a Turkish locale, unusual defaults and no superuser`, () => {
    const stack = new AsyncDisposableStack();
    let database: OwnedDatabase;
    beforeAll(async () => {
      const server = stack.use(await startOtherServer(version));
      database = await createOwnedDatabase(unusualDefaultsOf(version), server.url);
      await migrate({ url: database.url, logger: silentLogger });
    }, SLOW_MS);
    afterAll(() => stack.disposeAsync());

    it("gets the same schema as PostgreSQL 18", async () => {
      await using db = openDatabase(database.url);
      await using bundled = await createTestDatabase();
      await using expected = openDatabase(bundled.url);
      expect(await renderSchema(db)).toBe(await renderSchema(expected));
    });

    it("folds case as the in-process evaluator does", async () => {
      await using db = openDatabase(database.url);
      expect((await db.pool.query("select lower('I')")).rows).toEqual([{ lower: "ı" }]);
      expect(await findFoldingErrors(db)).toEqual([]);
    });

    it("stores, finds and delivers events", { timeout: SLOW_MS }, async () => {
      expect(await runRoundTrip(database.url)).toEqual(EXPECTED_ROUND_TRIP);
    });

    describeNetworkCut({ server: () => database.superuserUrl });

    it("passes every check, with advice on the default tuning", async () => {
      const findings = await diagnose(database.url);
      expect(findings["PostgreSQL version"]?.message).toContain(`PostgreSQL ${version}`);
      expect(Object.values(findings).filter(({ status }) => status !== "ok")).toMatchObject([
        { check: "PostgreSQL tuning", status: "note" },
      ]);
    });
  });
}
