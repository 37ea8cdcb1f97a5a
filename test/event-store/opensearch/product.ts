import { readFileSync } from "node:fs";

import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { type Database } from "#postgres/db/pool.ts";
import { USES_OPENSEARCH } from "#event-store/installation.ts";

import { type Child } from "../../../dev/process/child.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../../support/deliveries/fixture.ts";
import { type Receiver, startReceiver } from "../../support/deliveries/receiver.ts";
import { createProxy, openDatabase, type Proxy } from "../../support/postgres/fixture.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import { silentLogger } from "../../support/logger.ts";
import { type useOpenSearch } from "./fixture.ts";

/** A server and a worker that store events in OpenSearch, and what tests ask of them. */
export interface Product extends AsyncDisposable {
  readonly db: Database;
  /** Between Weir and the cluster. */
  readonly proxy: Proxy;
  readonly receiver: Receiver;
  readonly fixture: DeliveryFixture;
  readonly worker: Child;
  readonly count: (table: string) => Promise<number>;
  /** Returns once Kafka has the event. */
  readonly send: (subscription: TestSubscription, id: string) => Promise<void>;
  readonly search: (subscription: TestSubscription) => Promise<readonly string[]>;
  readonly audit: () => Promise<Record<"stored" | "unaccounted" | "contradicted", number>>;
  /** The webhook-id of each request that the receiver got for an event. */
  readonly requestsFor: (eventId: string) => readonly unknown[];
}

/** A process's log so far. */
export const logOf = ({ logFile }: Child): string => readFileSync(logFile, "utf8");

/** Starts a {@link Product} on the suite's database and indices. */
export async function startProduct(suite: ReturnType<typeof useOpenSearch>): Promise<Product> {
  await using stack = new AsyncDisposableStack();
  const db = stack.use(openDatabase(suite.url, { settings: USES_OPENSEARCH }));
  await setUpOpenSearch(suite.cluster, db, silentLogger);
  const proxy = stack.use(await createProxy(suite.cluster.config.urls[0]!));
  const receiver = stack.use(await startReceiver());
  const env = { ...suite.cluster.env, WEIR_OPENSEARCH_URL: proxy.url };
  const fixture = stack.use(await startDeliveryFixture({ databaseUrl: suite.url, workers: false, env }));
  const worker = await fixture.weir.startWorker();
  const owned = stack.move();
  return {
    db,
    proxy,
    receiver,
    fixture,
    worker,
    async count(table) {
      return (await db.pool.query<{ count: number }>(`select count(*)::int from ${table}`)).rows[0]!.count;
    },
    async send({ source }, id) {
      await fixture.clients.ingest.createEvent({ event: toMessage(sketch({ source, id })) });
    },
    async search({ source }) {
      const { events } = await fixture.clients.search.searchEvents({ filter: `source = "${source}"` });
      return events.map(({ cloudEvent }) => cloudEvent!.id).toSorted();
    },
    async audit() {
      const partitions = await Array.fromAsync(fixture.clients.accounting.auditLog({}));
      const sum = (field: "stored" | "unaccounted" | "contradicted"): number =>
        partitions.reduce((total, each) => total + Number(each[field]), 0);
      return { stored: sum("stored"), unaccounted: sum("unaccounted"), contradicted: sum("contradicted") };
    },
    requestsFor: (eventId) =>
      receiver.requests
        .filter((each) => each.eventId === eventId)
        .map(({ headers }) => headers["webhook-id"]),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
