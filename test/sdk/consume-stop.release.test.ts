import { createRequire } from "node:module";
import { join } from "node:path";
import type { Kysely } from "kysely";
import { expect, test } from "vitest";

import { createWeirClient } from "../../sdk/index.ts";
import { createInbox } from "../../sdk/outbox.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { createApplication } from "../support/outbox/application.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { createProject } from "../support/sdk/installed.ts";

test(
  "Kysely on postgres.js can be destroyed as soon as a stop has interrupted its handler",
  { timeout: INSTALL_MS },
  async () => {
    using project = createProject();
    await project.install(["kysely@0.29.10", "kysely-postgres-js@5.0.1", "postgres@3.4.12"]);
    const require = createRequire(join(project.folder, "index.js"));
    const [kysely, { PostgresJSDialect }, postgres] = ["kysely", "kysely-postgres-js", "postgres"].map(
      require,
    );
    await using fixture = await startDeliveryFixture();
    await using shop = await createApplication();
    const weir = createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });

    for (const statement of ["select 1", "select pg_sleep(600)"]) {
      const subscription = await fixture.pull();
      await subscription.publish("a");
      const db: Kysely<object> = new kysely.Kysely({
        dialect: new PostgresJSDialect({ postgres: postgres(shop.ownerUrl) }),
      });
      const stop = new AbortController();
      await weir.consume(
        subscription.name,
        async (_, { tx }) => {
          stop.abort();
          await kysely.sql.raw(statement).execute(tx);
          await new Promise(() => {});
        },
        {
          inbox: createInbox(db, { name: "billing" }),
          signal: stop.signal,
          stopTimeoutMs: 100,
          onError() {},
        },
      );
      let isDestroyed = false;
      void db.destroy().then(() => (isDestroyed = true));
      await expect.poll(() => isDestroyed, { message: statement }).toBe(true);
      expect(await subscription.delivery("a")).toMatchObject({ leased: false, attemptCount: 0 });
    }
  },
);
