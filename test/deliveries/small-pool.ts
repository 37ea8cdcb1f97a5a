import pg from "pg";
import { afterAll, beforeAll } from "vitest";

import { queryOnce } from "../support/postgres/query.ts";
import { SECRET_KEY } from "../support/deliveries/customers.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";

/** A Weir whose one worker delivers with a pool of two, and access to its database. */
export interface SmallPool {
  readonly fixture: DeliveryFixture;
  readonly query: (text: string) => Promise<readonly pg.QueryResultRow[]>;
  readonly count: (from: string) => Promise<number>;
  /** A session that has run these statements. Disposing of it rolls back. */
  readonly session: (statements: string) => Promise<pg.Client & AsyncDisposable>;
}

/** Starts it before the tests of the enclosing group, and stops it after them. */
export function useSmallPool(lease: string): SmallPool {
  let fixture: DeliveryFixture;
  beforeAll(async () => {
    fixture = await startDeliveryFixture({
      env: { WEIR_SECRET_KEYS: SECRET_KEY, WEIR_DELIVERY_DATABASE_POOL: "2", WEIR_DELIVERY_LEASE: lease },
    });
  });
  afterAll(() => fixture[Symbol.asyncDispose]());

  const query: SmallPool["query"] = (text) => queryOnce(fixture.weir.databaseUrl, text);
  return {
    get fixture() {
      return fixture;
    },
    query,
    count: async (from) => (await query(`select from ${from}`)).length,
    async session(statements) {
      const client = new pg.Client(fixture.weir.databaseUrl);
      await client.connect();
      await client.query(statements);
      return Object.assign(client, { [Symbol.asyncDispose]: () => client.end() });
    },
  };
}
