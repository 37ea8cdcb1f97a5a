import { tmpdir } from "node:os";
import { afterAll, beforeAll, expect, test } from "vitest";

import { createWeirClient } from "../../sdk/index.ts";
import { startCommand } from "../support/cli/command.ts";
import { type Issuer, longestToken, startIssuer } from "../support/issuer.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { createClients, PROTOCOLS, rejectionOf } from "../support/server/clients.ts";
import { openTail } from "../support/server/tailing.ts";

let issuer: Issuer;
let weir: Weir;
let token: string;
beforeAll(async () => {
  issuer = await startIssuer();
  weir = await startWeir({ env: issuer.env });
  token = await longestToken((claims) => issuer.token({ ...claims, scp: ["events.read", "events.write"] }));
});
afterAll(async () => {
  await weir[Symbol.asyncDispose]();
  await issuer[Symbol.asyncDispose]();
});

test.each(PROTOCOLS)(
  "%s accepts a 32 KiB token with a discovered key, and rejects a longer one",
  async (protocol) => {
    expect(token.length).toBeGreaterThan(32 * 1024 - 4);
    const clients = createClients(weir.baseUrl, token, protocol);
    expect((await clients.search.searchEvents({})).events).toEqual([]);
    await using tail = await openTail(clients);
    expect(tail.cursor).not.toBe("");
    const tooLong = createClients(weir.baseUrl, `${token}AAAA`, protocol);
    expect((await rejectionOf(tooLong.search.searchEvents({}))).message).toContain("longer than 32768 bytes");
  },
);

test("HTTP ingest, the SDK and the CLI work with a 32 KiB token", async () => {
  const response = await fetch(`${weir.baseUrl}/v1/events`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/cloudevents+json" },
    body: JSON.stringify({ specversion: "1.0", id: "1", source: "/test", type: "test", time: new Date() }),
  });
  expect(response.status).toBe(200);
  expect((await createWeirClient({ baseUrl: weir.baseUrl, token }).search.searchEvents({})).events).toEqual(
    [],
  );
  const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: token };
  expect(await startCommand(["search"], { cwd: tmpdir(), env }).ended).toMatchObject({ code: 0 });
});
