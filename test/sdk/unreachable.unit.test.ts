import { once } from "node:events";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, createServer } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";

import { createWeirClient, weirErrorOf } from "../../sdk/index.ts";
import { createWeirClient as createNodeClient } from "../../sdk/node.ts";

test.each(["127.0.0.1", "localhost"])("reports why %s is unreachable", async (host) => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  server.close();
  await once(server, "close");

  const weir = createWeirClient({ baseUrl: `http://${host}:${port}`, token: "token" });
  const error: unknown = await weir.search.searchEvents({}).catch((thrown: unknown) => thrown);
  expect(weirErrorOf(error)?.message).toMatch(new RegExp(`^fetch failed: connect ECONNREFUSED .*:${port}$`));
});

test("on Node.js, an https URL for a server without TLS gets advice", async () => {
  await using server = createHttpServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const baseUrl = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const error = await createNodeClient({ baseUrl, token: "t" }).get("events/a:1").catch(weirErrorOf);
  expect(error).toMatchObject({ message: expect.stringContaining("begin the URL with http://") });
});

test("a consumer logs an outage, but not each failed pull", { tags: "slow" }, async () => {
  const log = vi.spyOn(console, "error").mockImplementation(() => {});
  onTestFinished(() => log.mockRestore());
  const stop = new AbortController();
  let pulls = 0;
  const fetch = async (): Promise<Response> => {
    if (++pulls === 3) stop.abort();
    throw new TypeError("fetch failed");
  };
  const weir = createWeirClient({ baseUrl: "http://weir.invalid", token: "token", fetch });
  await weir.consume("invoices", () => {}, { signal: stop.signal });
  expect(log.mock.calls).toEqual([[expect.stringMatching(/cannot pull from invoices.*fetch failed/)]]);
});
