import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { createSecureContext } from "node:tls";
import { Agent, getGlobalDispatcher, setGlobalDispatcher } from "undici";
import { afterAll, beforeAll, test } from "vitest";

import { createAddressPolicy } from "#destinations/address-policy.ts";
import { createHttpClient } from "#destinations/http-client.ts";
import { openCluster } from "#event-store/opensearch/cluster.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { fetchKeySet } from "../../server/auth/issuer.ts";
import { createCertificate } from "../support/certificate.ts";
import { startTlsProxy } from "../support/sdk/tls-proxy.ts";

// When all the connections of Weir's own HTTP clients go silent, a retry gets a new one.

const TIMEOUT_MS = 5_000;
const certificate = createCertificate();
const ca = certificate.certificate;
const keys = [generateKeyPairSync("ed25519").publicKey.export({ format: "jwk" })];
const server = createServer(({ url }, response) => {
  const answer = (): unknown =>
    response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify({ keys }));
  setTimeout(answer, url === "/slow" ? TIMEOUT_MS : 0);
});
await once(server.listen(0, "127.0.0.1"), "listening");
afterAll(() => server.close().closeAllConnections());
const upstream = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

beforeAll(() => {
  const [before, agent] = [getGlobalDispatcher(), new Agent({ connect: { ca } })];
  setGlobalDispatcher(agent);
  return () => (setGlobalDispatcher(before), agent.destroy());
});

const fourTimes = <T>(call: () => Promise<T>): Promise<T[]> => Promise.all([1, 2, 3, 4].map(call));

test.concurrent("the client of webhooks and SQS", async ({ expect }) => {
  using proxy = await startTlsProxy(upstream, certificate);
  await using client = createHttpClient({ policy: createAddressPolicy(["127.0.0.1/32"]) });
  const request = { url: proxy.baseUrl, headers: [], secureContext: createSecureContext({ ca }) };
  const post = () => client.request({ ...request, method: "POST", timeoutMs: TIMEOUT_MS }).result;
  await fourTimes(post);
  proxy.silence();
  expect(await post()).toEqual({ error: "No response within 5000 ms." });
  expect(await post()).toMatchObject({ status: 200 });
});

test.concurrent("the client of OpenSearch, which still waits for a slow response", async ({ expect }) => {
  using proxy = await startTlsProxy(upstream, certificate);
  await using cluster = await openCluster({ urls: [proxy.baseUrl], ca } as unknown as OpenSearchConfig);
  const get = () => cluster.request({ method: "GET", path: "/", timeoutMs: TIMEOUT_MS });
  await fourTimes(get);
  proxy.silence();
  await expect(get()).rejects.toThrow("did not respond");
  expect(await get()).toEqual({ keys });
  expect(await cluster.request({ method: "GET", path: "/slow" })).toEqual({ keys });
});

// The other tests load their clients first, which on a busy machine can block the process for longer than this request may take.
test("the identity provider's keys, which need no retry", async ({ expect }) => {
  using proxy = await startTlsProxy(upstream, certificate);
  const get = () => fetchKeySet(proxy.baseUrl, "EdDSA");
  await fourTimes(get);
  proxy.silence();
  await expect(get()).resolves.toBeTypeOf("function");
});
