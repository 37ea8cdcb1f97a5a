import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";

import { createApplication } from "../support/outbox/application.ts";
import { startWeir } from "../support/weir.ts";
import { bash, TIMEOUT_MS } from "./python.ts";

/** Adds the Python tests that depend most on the versions of the database libraries that are installed. */
export function testLibraryVersions(): void {
  test("handlers behave as in their own transactions", { timeout: TIMEOUT_MS }, async () => {
    await using shop = await createApplication();
    await shop.owner.query(`grant execute on function weir.mark_handled to ${shop.appRole};
      grant create on schema public to ${shop.appRole}`);
    const env = {
      WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
      WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
    };
    await using weir = await startWeir({ serve: true, env });
    const output = await bash(`
      export WEIR_URL=${weir.baseUrl} WEIR_TOKEN=${await weir.token()} DATABASE_URL='${shop.appUrl}'
      cd "$WEIR/sdk/python/tests"; pytest -q test_differential_*.py test_private_parts.py`);
    expect(output).toMatch(/^\d+ passed/m);
  });
}
