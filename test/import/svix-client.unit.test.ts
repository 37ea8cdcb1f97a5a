import { expect, test } from "vitest";

import { readApplications, readEndpoints, readSettings } from "../../cli/import/svix-account.ts";
import { createSvixClient, type SvixClient, svixUrlOf } from "../../cli/import/svix-client.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import {
  application,
  endpoint,
  failure,
  type Reply,
  startSvixServer,
  SVIX_TOKEN,
} from "../support/deliveries/svix-server.ts";

/** A client that notes its waits, and does not wait. */
function clientOf(url: string, timeoutMs = 30_000): SvixClient & { readonly waits: readonly number[] } {
  const waits: number[] = [];
  const wait = (ms: number): Promise<void> => Promise.resolve(void waits.push(ms));
  return { ...createSvixClient({ url, token: SVIX_TOKEN, onRetry: () => {}, wait, timeoutMs }), waits };
}

const ok = (body: unknown): Reply => ({ status: 200, body });

test("the URL is that of the token's region, unless it is given", () => {
  expect(svixUrlOf("sk_a.eu", undefined)).toBe("https://api.eu.svix.com");
  expect(svixUrlOf("sk_a.eu", "http://127.0.0.1:8071/svix/api/v1/")).toBe("http://127.0.0.1:8071/svix");
  for (const token of ["header.claims.signature", "sk_a", "sk_a.example/"])
    expect(() => svixUrlOf(token, undefined)).toThrow("--svix-url");
  for (const url of ["svix", "ftp://127.0.0.1", "http://a:b@127.0.0.1", "http://127.0.0.1?a"])
    expect(() => svixUrlOf("sk_a.eu", url)).toThrow("must be an http or https URL");
});

test("it waits as long as Retry-After says, backs off without it, and goes on with the same page", async () => {
  const applications = [1, 2, 3].map(() => application({}, []));
  await using server = await startSvixServer(applications);
  const replies = [
    undefined,
    failure(429, "Slow", { "retry-after": "7" }),
    failure(429, "Slow"),
    failure(502, "Down"),
  ];
  server.intercept = () => replies.shift();
  using svix = clientOf(server.url);
  expect((await readApplications(svix)).map(({ id }) => id)).toEqual(applications.map(({ id }) => id));
  expect(svix.waits).toEqual([7_000, 1_000, 2_000]);
});

test.each<[string, Reply, RegExp, requests: number]>([
  ["an endless rate limit", failure(429, "Slow"), /Status 429/, 20],
  ["an endless outage", failure(503, "Down"), /Status 503 \(Down\)/, 6],
  ["a long Retry-After", failure(429, "Slow", { "retry-after": "3600" }), /Try again in 3600 s/, 1],
  ["a rejected token", failure(401, `\u001b[2J${SVIX_TOKEN}`), /\(\ufffd\[2J…\)\. Check SVIX_AUTH_TOKEN/, 1],
  ["a redirect", failure(307, "Moved", { location: "/api/v1/elsewhere" }), /Status 307/, 1],
  ["a page that is not JSON", ok("whsec_s3cret"), /: The response is not JSON\. Check --svix-url\.$/, 1],
  ["a huge page", ok(" ".repeat(33 * 1_048_576)), /larger than 32 MiB/, 1],
  ["a page that repeats", ok({ data: [], iterator: "a", done: false }), /does not end/, 2],
  ["a page without an end", ok({ data: [], iterator: null, done: false }), /"iterator" is not as/, 1],
  ["an id that is a path", ok({ data: [{ id: "../a", name: "" }], done: true }), /"id" is not as/, 1],
])("%s is an error", async (_, reply, message, requests) => {
  await using server = await startSvixServer([]);
  server.intercept = () => reply;
  using svix = clientOf(server.url);
  await expect(readApplications(svix)).rejects.toThrow(message);
  expect(server.exchanges).toHaveLength(requests);
});

test("a server that never answers is an error", async () => {
  await using silent = await startReceiver(() => {});
  using svix = clientOf(silent.url, 5);
  await expect(readApplications(svix)).rejects.toThrow("It timed out.");
  expect(svix.waits).toHaveLength(5);
});

test("event types are read under both of their names, and never taken for all if they are malformed", async () => {
  await using server = await startSvixServer([
    application({}, [endpoint({ filterTypes: ["old"] }), endpoint({ eventTypes: ["new"] })]),
    application({}, [endpoint({ filterTypes: "a" })]),
  ]);
  using svix = clientOf(server.url);
  const [good, bad] = await readApplications(svix);
  expect((await readEndpoints(svix, good!)).map(({ types }) => types)).toEqual([["old"], ["new"]]);
  await expect(readEndpoints(svix, bad!)).rejects.toThrow('"filterTypes" is not as');
});

test("a server without transformations has none, but one that refuses to show them is an error", async () => {
  await using server = await startSvixServer([
    application({}, [endpoint({}, { transformation: undefined, ca: undefined })]),
  ]);
  using svix = clientOf(server.url);
  const [app] = await readApplications(svix);
  const [listed] = await readEndpoints(svix, app!);
  expect(await readSettings(svix, app!, listed!)).toMatchObject({ hasTransformation: false, refused: [] });
  server.intercept = (path) => (path.endsWith("/transformation") ? failure(403, "No") : undefined);
  await expect(readSettings(svix, app!, listed!)).rejects.toThrow("Status 403");
});
