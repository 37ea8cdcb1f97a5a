/** @module-tag kafka */
import { once } from "node:events";
import { request as forward } from "node:http";
import { createServer } from "node:https";
import { type AddressInfo } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";

import { openCluster } from "#event-store/opensearch/cluster.ts";
import { createAliasedIndex } from "#event-store/opensearch/indices.ts";
import { setUpOpenSearch } from "#event-store/opensearch/setup.ts";
import { createOpenSearchWriter } from "#event-store/opensearch/writer.ts";
import { readStoreChoice } from "#event-store/installation.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { loadConfig } from "#runtime/config.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { prepare } from "../../../workers/prepare.ts";
import { createRecordingLogger, openBroker } from "../../support/kafka/broker.ts";
import { createProxy, openDatabase, sketchEvent } from "../../support/postgres/fixture.ts";
import { createCertificate } from "../../support/certificate.ts";
import { createTestDatabase } from "../../support/database.ts";
import { silentLogger } from "../../support/logger.ts";
import { createTestCluster } from "../../support/opensearch.ts";
import { persistBatch } from "../../support/persist.ts";
import { startWeir } from "../../support/weir.ts";
import { makeDistinct, useOpenSearch } from "./fixture.ts";

const suite = useOpenSearch();

async function setUp(changes: Partial<OpenSearchConfig> = {}, db = suite.db): Promise<void> {
  await using cluster = await openCluster({ ...suite.cluster.config, ...changes });
  await setUpOpenSearch(cluster, db, silentLogger);
}

test("an installation gets one store, and a prefix gets one installation", async () => {
  const { indexPrefix } = suite.cluster.config;
  await expect(setUp({ replicas: 1 })).rejects.toThrow("set WEIR_OPENSEARCH_REPLICAS=0");
  await Promise.all([setUp(), setUp()]);
  expect(await readStoreChoice(suite.db.pool)).toEqual({ indexPrefix });
  await expect(setUp({ indexPrefix: `${indexPrefix}-2` })).rejects.toThrow(`INDEX_PREFIX=${indexPrefix}.`);
  await expect(startWeir({ databaseUrl: suite.url })).rejects.toThrow("Set WEIR_OPENSEARCH_URL");

  await using database = await createTestDatabase();
  await using other = openDatabase(database.url);
  await makeDistinct(other);
  const events = [sketchEvent({ offset: 0n })];
  await createOpenSearchWriter(suite.cluster, suite.db).write([{ events, logSince: "-infinity" }]);
  await expect(setUp({}, other)).rejects.toThrow("belong to another installation");

  const claim = await takeOver(other, { group: "g", topic: "events", partition: 0, owner: "test" });
  await persistBatch(other, claim, { events, deadLetters: [], skips: [], nextOffset: 1n });
  await expect(setUp({ indexPrefix: `${indexPrefix}-2` }, other)).rejects.toThrow(
    "has stored events in PostgreSQL",
  );
});

test("weir migrate waits for the cluster, chooses it, and then insists on it", async () => {
  await using database = await createTestDatabase();
  await using cluster = await createTestCluster();
  await using broker = await openBroker();
  await using proxy = await createProxy(cluster.config.urls[0]!);
  const names = { events: broker.name("events"), deadLetters: broker.name("dlq") };
  const topics = {
    ...loadConfig(["topics"], {}).topics,
    ...names,
    eventsPartitions: 1,
    deadLettersPartitions: 1,
  };
  await using _topics = broker.owning(topics.events, topics.deadLetters);
  const log = createRecordingLogger();
  const options = {
    databaseUrl: database.url,
    eventLog: await broker.openLog({ topics }),
    waitMs: 50_000,
    log,
  };

  await proxy.cut();
  const preparing = prepare({ ...options, opensearch: { ...cluster.config, urls: [proxy.url] } });
  await expect.poll(() => log.lines.map(([, message]) => message)).toContain("Waiting for OpenSearch");
  await proxy.restore();
  expect(await preparing).toEqual([]);
  expect(await prepare(options)).toEqual([expect.stringContaining("Set WEIR_OPENSEARCH_URL")]);
});

/** Puts TLS and a login in front of the node, which has neither. */
async function startGateway(accepts: RegExp): Promise<Pick<OpenSearchConfig, "urls" | "ca">> {
  const { certificate, key } = createCertificate();
  const server = createServer({ cert: certificate, key }, (request, response) => {
    const { method, headers, url } = request;
    if (!accepts.test(headers.authorization ?? "")) return void response.writeHead(401).end("Unauthorized");
    const target = new URL(url!, suite.cluster.config.urls[0]);
    request.pipe(
      forward(target, { method, headers }, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode!, answer.headers)),
      ),
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return { urls: [`https://127.0.0.1:${(server.address() as AddressInfo).port}`], ca: certificate };
}

test("Basic authentication and a private authority work, and errors say which is wrong", async () => {
  const gateway = await startGateway(new RegExp(`^Basic ${btoa("weir:p@ss:word")}$`));
  const login = { ...gateway, username: "weir", password: "p@ss:word" };
  await expect(setUp({ ...login, ca: undefined })).rejects.toThrow("Set WEIR_OPENSEARCH_CA_FILE");
  await expect(setUp({ ...login, password: "wrong" })).rejects.toThrow("refused the login");
  await setUp(login);
});

test("with a region, requests are signed", async () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv("AWS_PROFILE", undefined);
  vi.stubEnv("AWS_EC2_METADATA_DISABLED", "true");
  vi.stubEnv("AWS_ACCESS_KEY_ID", "test-key");
  vi.stubEnv("AWS_SECRET_ACCESS_KEY", "test-secret");
  const gateway = await startGateway(
    /^AWS4-HMAC-SHA256 Credential=test-key\/\d{8}\/eu-west-1\/es\/aws4_request/,
  );
  await expect(setUp(gateway)).rejects.toThrow("refused the login");
  await setUp({ ...gateway, awsRegion: "eu-west-1" });
});

test("requests go to the node that responds", async () => {
  const { urls } = await startGateway(/^/);
  // Its certificate is not trusted, so it never does.
  await expect(setUp({ urls: [...urls, ...suite.cluster.config.urls] })).resolves.toBeUndefined();
});

test("a template cannot make replicas lag behind a refresh, or a write return before it is on disk", async () => {
  await using cluster = await createTestCluster();
  const { indexPrefix } = cluster.config;
  const path = `/_index_template/${indexPrefix}`;
  const settings = { "replication.type": "SEGMENT", "translog.durability": "async" };
  const body = { index_patterns: [`${indexPrefix}-*`], template: { settings } };
  await cluster.request({ method: "PUT", path, body });
  await using _ = { [Symbol.asyncDispose]: () => cluster.request<void>({ method: "DELETE", path }) };
  const alias = `${indexPrefix}-events-2026.01.01-2026.01.01`;
  await createAliasedIndex(cluster, suite.db, { name: alias });
  const indices = await cluster.request<object>({ method: "GET", path: `/${alias}/_settings` });
  expect(Object.values(indices)).toMatchObject([
    { settings: { index: { replication: { type: "DOCUMENT" }, translog: { durability: "request" } } } },
  ]);
});
