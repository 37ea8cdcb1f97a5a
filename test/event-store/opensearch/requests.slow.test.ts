import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { type AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { StoreTimeoutError, StoreUnavailableError } from "#core/store/store.ts";
import { fullKeyOf } from "#core/store/writer.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { type Cluster, openCluster } from "#event-store/opensearch/cluster.ts";
import { createOpenSearchReader } from "#event-store/opensearch/reader.ts";
import { createOpenSearchWriter } from "#event-store/opensearch/writer.ts";
import { transaction } from "#postgres/db/tx.ts";

import { type EventSketch, sketchEvent } from "../../support/postgres/fixture.ts";
import { useOpenSearch } from "./fixture.ts";

// What a network, a proxy or an overloaded node can do to a request.

const suite = useOpenSearch();
const JSON_TYPE = { "content-type": "application/json" };

interface Exchange {
  readonly path: string;
  readonly body: string;
  readonly response: ServerResponse;
  /** Asks the node, by default with the request's own body. */
  readonly ask: (body?: string) => Promise<Response>;
}

/** Returns the URL of a proxy. It passes a request on to the node, unless `intercept` returns true. */
async function startProxy(intercept: (exchange: Exchange) => boolean | Promise<boolean>): Promise<string> {
  const serve = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const body = await text(request);
    const url = new URL(request.url!, suite.cluster.config.urls[0]);
    const ask = (sent = body) =>
      fetch(url, { method: request.method!, headers: JSON_TYPE, body: sent === "" ? null : sent });
    if (await intercept({ path: url.pathname, body, response, ask })) return;
    const answer = await ask();
    response.writeHead(answer.status, JSON_TYPE).end(await answer.text());
  };
  const server = createServer(
    (request, response) => void serve(request, response).catch(() => response.destroy()),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function connect(...urls: readonly string[]): Promise<Cluster> {
  const cluster = await openCluster({ ...suite.cluster.config, urls });
  onTestFinished(() => cluster[Symbol.asyncDispose]());
  return cluster;
}

function stallAfterHeaders({ response }: Exchange): true {
  response.writeHead(200, JSON_TYPE).write("{");
  return true;
}

let nextOffset = 0n;
const sketchEvents = (count: number, sketch: Partial<EventSketch> = {}): StoredEvent[] =>
  Array.from({ length: count }, () => sketchEvent({ ...sketch, offset: nextOffset++ }));

/** Stores events, and returns those that were new. */
async function store(cluster: Cluster, events: readonly StoredEvent[]): Promise<readonly StoredEvent[]> {
  const writer = createOpenSearchWriter(cluster, suite.db);
  const [outcome] = await transaction(suite.db, await writer.write([{ events, logSince: "-infinity" }]));
  const found = await writer.fetch(suite.db.pool, events.map(fullKeyOf));
  expect(found.map((each) => each?.position)).toEqual(events.map(({ position }) => position));
  return outcome!.written;
}

test("a response that stalls or trickles after its headers ends at the deadline, and frees its connection", async () => {
  const closed: Promise<unknown>[] = [];
  const url = await startProxy((exchange) => {
    const { path, response } = exchange;
    const trickle = setInterval(() => path === "/_bulk" && response.write(" "), 20);
    closed.push(once(response, "close").finally(() => clearInterval(trickle)));
    return stallAfterHeaders(exchange);
  });
  const cluster = await connect(url);
  for (const path of ["/_bulk", "/_msearch"]) {
    const request = { method: "POST", path, timeoutMs: 200, isSearch: path === "/_msearch" } as const;
    // On a busy machine, the deadline can come before the headers.
    await expect
      .poll(() => cluster.request(request).catch((error: unknown) => error))
      .toMatchObject({
        name: "StoreUnavailableError",
        message: `OpenSearch did not finish its response to POST ${path} within 0.2 s.`,
      });
  }
  await Promise.all(closed);
});

test("without any response, only a search counts as too slow, and another node gets its turn", async () => {
  const url = await startProxy(() => true);
  const silent = await connect(url);
  const request = { method: "GET", path: "/", timeoutMs: 100 } as const;
  await expect(silent.request(request)).rejects.toThrow(StoreUnavailableError);
  await expect(silent.request({ ...request, isSearch: true })).rejects.toThrow(StoreTimeoutError);
  const firstTry = async () =>
    (await connect(url, ...suite.cluster.config.urls)).request({ ...request, timeoutMs: 500 });
  await expect.poll(firstTry).toHaveProperty("version");
});

test("a stalled refresh is reported as an outage, and does not hold up later reads", async () => {
  await store(suite.cluster, sketchEvents(1));
  let refreshes = 0;
  const cluster = await connect(
    await startProxy(
      (each) => each.path.endsWith("/_refresh") && ++refreshes === 1 && stallAfterHeaders(each),
    ),
  );
  const count = (timeoutMs: number) =>
    createOpenSearchReader(cluster, suite.db, { timeoutMs }).count({
      visibility: ALL_EVENTS,
      filter: undefined,
      now: 0,
      order: "time",
      limit: 9,
    });
  await expect(count(2_000)).rejects.toThrow(StoreUnavailableError);
  expect(await count(20_000)).toMatchObject({ value: 1 });
});

test("bulk requests are limited in bytes, however much the documents grow", async () => {
  const sizes: number[] = [];
  const url = await startProxy(({ path, body }) => {
    if (path === "/_bulk") sizes.push(Buffer.byteLength(body));
    return false;
  });
  // Each of the values repeats the name, whose characters take three bytes.
  const data = Buffer.from(JSON.stringify({ ["語".repeat(5_000)]: Array.from({ length: 150 }, () => 1) }));
  await store(await connect(url), sketchEvents(5, { datacontenttype: "application/json", data }));
  expect(sizes).toHaveLength(5);
  expect(Math.max(...sizes)).toBeLessThanOrEqual(3 * 1024 * 1024);
});

test("a request that is too large is split, down to a single document", async () => {
  const url = await startProxy(({ path, body, response }) => {
    if (path !== "/_bulk" || Buffer.byteLength(body) <= 30_000) return false;
    response.writeHead(413).end();
    return true;
  });
  const cluster = await connect(url);
  const events = sketchEvents(11, { data: Buffer.alloc(8_000, 0xff) });
  await store(suite.cluster, [events[6]!]);
  expect(await store(cluster, events)).toEqual(events.toSpliced(6, 1));
  await expect(store(cluster, sketchEvents(2, { data: Buffer.alloc(30_000, 0xff) }))).rejects.toThrow(
    "Raise http.max_content_length",
  );
});

test("after overload, only the rejected documents are sent again, and not without end", async () => {
  const rejection = { status: 429, error: { type: "rejected_execution_exception" } };
  const sent: number[] = [];
  let isLasting = false;
  // The first request is rejected as a whole. Of each later one, every second document is.
  const url = await startProxy(async ({ path, body, response, ask }) => {
    if (path !== "/_bulk") return false;
    const entries = body.match(/.*\n.*\n/g)!;
    if (sent.push(entries.length) === 1 || isLasting) {
      response.writeHead(429, JSON_TYPE).end(JSON.stringify(rejection));
      return true;
    }
    const answer = await ask(entries.filter((_, at) => at % 2 === 0).join(""));
    const { items } = (await answer.json()) as { items: readonly object[] };
    const all = entries.map((_, at) => (at % 2 === 0 ? items[at / 2] : { create: rejection }));
    response.writeHead(200, JSON_TYPE).end(JSON.stringify({ items: all }));
    return true;
  });
  const cluster = await connect(url);
  const events = sketchEvents(6);
  await store(suite.cluster, [events[3]!]);
  expect(await store(cluster, events)).toEqual(events.toSpliced(3, 1));
  expect(sent).toEqual([6, 6, 3, 1]);

  isLasting = true;
  await expect(store(cluster, sketchEvents(1))).rejects.toThrow("rejected_execution_exception");
});
