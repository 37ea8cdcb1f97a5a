/** @module-tag both-logs */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, request } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, test } from "vitest";

import { loadConfig } from "#runtime/config.ts";
import { SCOPES } from "../../server/auth/scopes.ts";
import { checkApiKeys } from "../../commands/doctor/api-keys.ts";
import { type Run, runWithEnv } from "../support/cli/command.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { WITHOUT_JWT } from "../support/keys.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { expectWebhook, WEBHOOK_SETTINGS } from "../support/deliveries/webhook.ts";

const RANDOM = randomBytes(16).toString("hex");
const KEY = `${RANDOM}"\\+/=`;

let weir: Weir;
let admin: Clients;
beforeAll(async () => {
  weir = await startWeir({ serve: true, env: { ...WITHOUT_JWT, ...WEBHOOK_SETTINGS, WEIR_ADMIN_KEY: KEY } });
  admin = createClients(weir.baseUrl, KEY);
});
afterAll(() => weir[Symbol.asyncDispose]());

test("one process accepts, stores and delivers, and shows the metrics of both halves", async () => {
  await expectWebhook(weir, KEY);
  const metrics = await weir.metrics();
  expect(metrics).toMatch(/^weir_request_duration/m);
  expect(metrics).toMatch(/^weir_persist_records_total/m);
});

test.each([
  "HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Forwarded-For: 192.0.2.1",
  // A plain proxy_pass of nginx sends this, as a direct request does.
  "HTTP/1.1\r\nHost: localhost:8080",
])("/metrics needs a token on loopback too, with or without a sign of a proxy: %j", async (head) => {
  const statusWith = async (token: string): Promise<string | undefined> => {
    const socket = connect(Number(new URL(weir.baseUrl).port), "127.0.0.1");
    socket.write(`GET /metrics ${head}\r\n${token}Connection: close\r\n\r\n`);
    return (await text(socket)).split(" ")[1];
  };
  expect([await statusWith(""), await statusWith(`Authorization: Bearer ${KEY}\r\n`)]).toEqual([
    "401",
    "200",
  ]);
});

test("the log has the console's address, and a command that is given it as Weir's URL says what to change", async () => {
  const urls = weir.log().flatMap(({ message, url }) => (message === "The console is open" ? [url] : []));
  expect(urls).toEqual([`${weir.baseUrl}/console/`]);
  const { stderr } = await runWithEnv({ WEIR_URL: `${weir.baseUrl}/console/`, WEIR_TOKEN: KEY }, ["search"]);
  expect(stderr).toContain("remove /console/");
});

test("a command with an https URL says that the server does not use TLS", async () => {
  const env = { WEIR_URL: weir.baseUrl.replace("http:", "https:"), WEIR_TOKEN: KEY };
  expect((await runWithEnv(env, ["search"])).stderr).toContain("begin the URL with http://");
});

test("WEIR_ADMIN_KEY has every scope, and is neither stored nor logged, even if it is pasted as a name", async () => {
  const { apiKey } = await admin.apiKeys.getCurrentApiKey({});
  expect(apiKey).toMatchObject({ name: "apiKeys/WEIR_ADMIN_KEY", scopes: SCOPES });
  for (const wrong of [KEY.slice(0, -1), `${KEY}=`]) {
    const call = createClients(weir.baseUrl, wrong).apiKeys.listApiKeys({});
    expect(await rejectionOf(call)).toMatchObject({ reason: "TOKEN_INVALID" });
  }
  await rejectionOf(admin.apiKeys.deleteApiKey({ name: `apiKeys/${KEY}` }));
  const audited = JSON.stringify(
    await queryOnce(weir.databaseUrl, "select entry::text from admin.audit_entry entry"),
  );
  expect(audited).toContain("apiKeys/[hidden]");
  expect(audited + JSON.stringify(weir.log())).not.toContain(RANDOM);
  expect(JSON.stringify(weir.log())).not.toContain("Nobody can call");
  expect(await queryOnce(weir.databaseUrl, "select from admin.api_key")).toEqual([]);
});

test("the doctor accepts WEIR_ADMIN_KEY as the only key", async () => {
  const env = { WEIR_DATABASE_URL: weir.databaseUrl, WEIR_ADMIN_KEY: KEY };
  const findings = await checkApiKeys(loadConfig(["database", "tenants", "admin"], env), KEY);
  expect(findings.map(({ status }) => status)).toEqual(["ok", "ok"]);
});

test.each(["x".repeat(31), `${"x".repeat(32)} y`, "é".repeat(32), `weir_tt_${"x".repeat(32)}`])(
  "WEIR_ADMIN_KEY cannot be %s",
  (WEIR_ADMIN_KEY) => expect(() => loadConfig(["admin"], { WEIR_ADMIN_KEY })).toThrow("WEIR_ADMIN_KEY must"),
);

test("behind a proxy, each command that prints a link warns, and the log does so once", async () => {
  await using proxy = createServer((incoming, response) => {
    const headers = { ...incoming.headers, "x-forwarded-proto": "https" };
    const forwarded = request(weir.baseUrl + incoming.url!, { method: incoming.method, headers }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode!, reply.headers)),
    );
    incoming.pipe(forwarded);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const host = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const run = (WEIR_URL: string, line: string): Promise<Run> =>
    runWithEnv({ WEIR_URL, WEIR_TOKEN: KEY, SECRET: RANDOM }, line.split(" "));
  const warning = "WEIR_PUBLIC_URL is not set";
  for (const line of [
    "tenants portal acme",
    "sources create code --provider github --secret-env SECRET",
    "sources get code",
    "sources list",
  ]) {
    const { stdout, stderr } = await run(`http://${host}`, line);
    expect(stdout + stderr).toContain(warning);
    expect(stdout).toContain(`https://${host}/`);
  }
  expect(weir.log().filter(({ message }) => String(message).includes(warning))).toHaveLength(1);
  expect((await run(weir.baseUrl, "tenants portal acme")).stderr).not.toContain(warning);
});

/** Resolves once the server waits for the event's body. The result sends it, and returns the status. */
async function beginPublishing(id: string): Promise<() => Promise<number | undefined>> {
  const headers = {
    authorization: `Bearer ${KEY}`,
    "content-type": "application/cloudevents+json",
    expect: "100-continue",
  };
  const call = request(`${weir.baseUrl}/v1/events`, { method: "POST", headers, agent: false });
  await once(call, "continue");
  return async () => {
    call.end(JSON.stringify({ specversion: "1.0", id, source: "/shop", type: "placed", time: new Date() }));
    const [response] = (await once(call, "response")) as [IncomingMessage];
    return response.resume().statusCode;
  };
}

test("it stops accepting first, and goes on storing until its last call has ended", async () => {
  const [finishFirst, finishLast] = [await beginPublishing("first"), await beginPublishing("last")];
  process.kill(weir.server.pid, "SIGTERM");
  await expect.poll(() => fetch(`${weir.baseUrl}/healthz`).catch(() => "closed")).toBe("closed");
  expect(await finishFirst()).toBe(200);
  await expect
    .poll(() => queryOnce(weir.databaseUrl, "select from events.event where id = 'first'"))
    .toHaveLength(1);
  expect(await finishLast()).toBe(200);
  expect(await weir.server.exited).toEqual({ code: 0, signal: null });
});
