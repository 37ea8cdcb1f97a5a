import pg from "pg";
import { describe, expect, test } from "vitest";

import { isOutOfSlots } from "#postgres/db/errors.ts";

import { describeAgain } from "../../support/describe-again.ts";
import { diagnose } from "../../support/postgres/diagnose.ts";
import { createOwnedDatabase, queryOnce } from "../../support/postgres/owned-database.ts";
import { isCurrent, startPgBouncer } from "../../support/postgres/pgbouncer.ts";

const isSkipped = !isCurrent() && process.env["WEIR_TEST_INTEROP"] !== "required";
if (isSkipped) process.stderr.write("\nSKIPPED: the tests with PgBouncer 1.24 or newer. See .ci/run.\n\n");

describe.skipIf(isSkipped)("PgBouncer 1.24 or newer", () => {
  test.each(["max_client_conn", "max_db_client_connections", "max_user_client_connections"])(
    "counts as full when it reaches %s",
    async (limit) => {
      await using database = await createOwnedDatabase();
      await using pooler = await startPgBouncer(database.url, { [limit]: 1 });
      await using stack = new AsyncDisposableStack();
      await stack.adopt(new pg.Client(pooler.url), (client) => client.end()).connect();
      expect((await diagnose(pooler.url))["PostgreSQL connection"]).toMatchObject({
        status: "problem",
        message: expect.stringMatching(`no free connection slots.*${limit}`),
        remedy: expect.stringContaining("WEIR_DATABASE_CONNECTIONS"),
      });
    },
  );

  test("counts as full when it repeats that PostgreSQL is full", async () => {
    await using database = await createOwnedDatabase();
    await using pooler = await startPgBouncer(database.url, { server_lifetime: 0, server_login_retry: 600 });
    // Until its first successful login, PgBouncer makes clients wait instead.
    await queryOnce(pooler.url, "select");
    await queryOnce(database.superuserUrl, `alter role ${database.name} connection limit 0`);
    const refusal = () => queryOnce(pooler.url, "select").catch((error: unknown) => error);
    await expect.poll(refusal).toMatchObject({ message: expect.stringContaining("cached error") });
    expect(await refusal()).toSatisfy(isOutOfSlots);
  });

  describeAgain(
    "postgres/compatibility/pgbouncer.slow.test.ts",
    "postgres/compatibility/small-hosts.slow.test.ts",
  );
});
