import { createSocket } from "node:dgram";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { createServer } from "node:http";
import { connect } from "node:net";
import { expect, test } from "vitest";

import { type WebhookDestination } from "#core/subscriptions/subscription.ts";
import { createAddressPolicy } from "#destinations/address-policy.ts";
import { createCache, MAX_KEPT_PER_TENANT } from "#destinations/cache.ts";
import { createHttpClient, type HttpClient } from "#destinations/http-client.ts";
import { createDestinations } from "#destinations/index.ts";
import { requesterFor } from "#destinations/webhook/requester.ts";
import { createDnsResolver } from "#destinations/resolvers.ts";

import { startReceiver } from "../support/deliveries/receiver.ts";
import { listen, startTokenEndpoint } from "../support/deliveries/servers.ts";

const post = (client: HttpClient, url: string) =>
  client.request({ method: "POST", url, headers: [], timeoutMs: 30_000 }).result;
const resolver = async (name: string) => (name === "hook.test" ? [{ address: "127.0.0.1", family: 4 }] : []);

test("a tenant gets neither the networks of the operator, nor its open connections and access tokens", async () => {
  await using receiver = await startReceiver();
  await using issuer = await startTokenEndpoint();
  await using destinations = createDestinations({
    allowedNetworks: ["127.0.0.1/32"],
    tenantAllowedNetworks: undefined,
    secretKeys: undefined,
    proxyUrl: undefined,
    origin: "weir.test",
  });
  const send = (id: string, oauth?: WebhookDestination["oauth"]) =>
    requesterFor(
      {
        destination: { url: receiver.url, timeoutMs: 30_000, oauth } as WebhookDestination,
        secrets: { headers: {}, clientSecret: "secret", keys: [] },
      },
      destinations.outboundFor(id),
    )({ method: "POST", headers: [] }).result;
  const oauth = { tokenUrl: issuer.url, clientId: "shop", scope: "" };
  expect([(await send("orders")).status, (await send("orders", oauth)).status]).toEqual([200, 200]);

  const refusal = "127.0.0.1 is a private or special-purpose address. Use a URL on the public internet.";
  expect((await send("acme/orders")).error).toBe(refusal);
  expect((await send("acme/orders", oauth)).error).toContain(
    `The request to the token URL failed: ${refusal}`,
  );
  expect([receiver.requests.length, issuer.requests.length]).toEqual([2, 1]);
});

test("a tenant's edits push only its own entries out of the cache", () => {
  const cache = createCache();
  const edit = (tenant: string, timeoutMs: number) => cache(tenant, { timeoutMs }, () => ({}));
  const [neighbours, first, second] = [edit("neighbour", 1), edit("busy", 1), edit("busy", 2)];
  for (let timeoutMs = 3; timeoutMs <= MAX_KEPT_PER_TENANT + 1; timeoutMs += 1) edit("busy", timeoutMs);

  expect(edit("neighbour", 1)).toBe(neighbours);
  expect(edit("busy", 2)).toBe(second);
  expect(edit("busy", 1)).not.toBe(first);
});

test("a tenant cannot tell a name in a private network from one that does not exist", async () => {
  await using receiver = await startReceiver();
  await using client = createHttpClient({ policy: createAddressPolicy([], "tenant"), resolver });
  for (const name of ["hook.test", "none.test"]) {
    const { error } = await post(client, receiver.url.replace("http://127.0.0.1", `https://${name}`));
    expect(error).toBe(`${name} has no public address, or the URL does not use https. Check the URL.`);
  }
});

test("a proxy is asked only for a tenant's address that was checked, and is not named in errors", async () => {
  await using receiver = await startReceiver();
  const { host, port } = new URL(receiver.url);
  const url = receiver.url.replace("127.0.0.1", "hook.test");
  const tunnels: unknown[] = [];
  using proxy = await listen(
    createServer().on("connect", (request, socket) => {
      if (tunnels.push(request.url) > 1) return void socket.end("HTTP/1.1 403 No\r\n\r\n");
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      socket.pipe(connect(Number(port), "127.0.0.1").on("error", () => {})).pipe(socket);
    }),
  );
  const through = async (allowed: string[], target: string) => {
    const policy = createAddressPolicy(allowed, "tenant");
    await using client = createHttpClient({ policy, resolver, proxyUrl: proxy.url });
    return await post(client, target);
  };
  expect((await through([], url.replace("http", "https"))).error).toContain("has no public address");
  expect((await through(["127.0.0.1/32"], url)).status).toBe(200);
  expect(tunnels).toEqual([host]);
  expect(receiver.requests[0]!.headers.host).toBe(`hook.test:${port}`);
  expect((await through(["127.0.0.1/32"], url)).error).toMatch(/^No connection to the endpoint/);
});

test("only eight addresses of a tenant's host name are used", async () => {
  const many = Array.from({ length: 200 }, (_, at) => `127.0.0.${at + 1}`);
  const dns = Object.assign(new Resolver(), { resolve4: async () => many, resolve6: async () => ["::1"] });
  const found = await createDnsResolver(dns)("hook.test");
  expect(found.map(({ address }) => address)).toEqual([...many.slice(0, 8), "::1"]);
});

test("tenants' host names are resolved by DNS, even if only one kind of address exists", async () => {
  await using server = createSocket("udp4");
  // Answers the question for the A record of hook.test with 127.0.0.1, and any other with NXDOMAIN (RFC 1035, section 4.1).
  server.on("message", (query, { port }) => {
    const question = query.subarray(12, query.indexOf(0, 12) + 5);
    const isKnown = question.toString("latin1").toLowerCase() === "\x04hook\x04test\0\0\x01\0\x01";
    const header = Buffer.from(isKnown ? "81800001000100000000" : "81830001000000000000", "hex");
    const answer = Buffer.from(isKnown ? "c00c000100010000003c00047f000001" : "", "hex");
    server.send(Buffer.concat([query.subarray(0, 2), header, question, answer]), port, "127.0.0.1");
  });
  await once(server.bind(0, "127.0.0.1"), "listening");
  const dns = new Resolver();
  dns.setServers([`127.0.0.1:${server.address().port}`]);
  const resolve = createDnsResolver(dns);
  const loopback = { address: "127.0.0.1", family: 4 };
  expect(await resolve("hook.test")).toEqual([loopback]);
  expect(await resolve("none.test")).toEqual([]);
  expect(await resolve("127.0.0.1")).toEqual([loopback]);
  expect(await resolve("localhost")).toContainEqual(loopback);
});
