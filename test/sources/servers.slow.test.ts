/** @module-tag kafka */
import { createHmac, randomBytes } from "node:crypto";
import { request as httpRequest } from "node:http";
import { tmpdir } from "node:os";
import hooks from "@octokit/webhooks-examples" with { type: "json" };
import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { startCommand } from "../support/cli/command.ts";
import { createProxy } from "../support/postgres/fixture.ts";
import { createClients, httpRejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { createTestDatabase } from "../support/database.ts";
import { WITHOUT_JWT } from "../support/keys.ts";
import { startWeir, type Weir, type WeirOptions } from "../support/weir.ts";
import {
  createSource,
  fromGitHub,
  PATIENT,
  post,
  rejectionsOf,
  SECRET,
  statusOf,
  WITH_KEY,
} from "../support/server/inbound.ts";

vi.setConfig({ testTimeout: 180_000 });

interface Hook {
  readonly name: string;
  readonly examples: readonly { readonly action?: string }[];
}

/** Only one test needs Kafka. */
const start = (options: WeirOptions) => startWeir({ eventLog: "postgres", ...options });
const clientsOf = async (weir: Weir) => createClients(weir.baseUrl, await weir.token());
const at = ({ baseUrl }: Weir, id: string) => ({ url: `${baseUrl}/v1/inbound/${id}` });

let main: Weir;
beforeAll(async () => {
  const env = { ...WITH_KEY, WEIR_PUBLIC_URL: "https://hooks.example.com/", WEIR_WORKER_ROLES: "persist" };
  main = await start({ serve: true, env });
});
afterAll(() => main[Symbol.asyncDispose]());

test("each of GitHub's examples is stored once with its type, although one of each event is sent twice", async () => {
  const operator = await clientsOf(main);
  await createSource(operator, "examples");
  const source = at(main, "examples");
  const examples = (hooks as unknown as readonly Hook[]).flatMap(({ name, examples: payloads }) =>
    payloads.map((payload, n) => ({
      id: `${name}-${n}`,
      event: name,
      payload,
    })),
  );
  expect(examples.length).toBeGreaterThan(300);

  const repeated = examples.filter(({ id }) => id.endsWith("-0"));
  const unsent = [...examples, ...repeated].values();
  const send = async (): Promise<void> => {
    for (const { payload, ...options } of unsent)
      expect(await statusOf(source, await fromGitHub(JSON.stringify(payload), options))).toBe(200);
  };
  await Promise.all(Array.from({ length: 16 }, send));

  await vi.waitFor(async () => {
    const duplicates = await sql(
      main,
      "select differs, count(*)::int from events.duplicate group by differs",
    );
    expect(duplicates).toEqual([{ differs: false, count: repeated.length }]);
    const stored = "select count(*)::int from events.event where principal = 'sources/examples'";
    expect(await sql(main, stored)).toEqual([{ count: examples.length }]);
  }, PATIENT);
  const { events } = await operator.search.searchEvents({
    filter: 'principal = "sources/examples"',
    pageSize: 500,
  });
  expect(events.map(({ cloudEvent }) => `${cloudEvent!.id} ${cloudEvent!.type}`).toSorted()).toEqual(
    examples
      .map(({ id, event, payload: { action } }) => `${id} github.${event}${action ? `.${action}` : ""}`)
      .toSorted(),
  );
});

test("the public server accepts a new source and a new secret at once, and saves its rejections when it stops", async () => {
  const env = { ...WITH_KEY, ...WITHOUT_JWT, WEIR_TENANTS_ONLY: "true" };
  await using open = await start({ databaseUrl: main.databaseUrl, env });
  const operator = await clientsOf(main);

  const { name, url } = await createSource(operator, "code");
  expect(url).toBe("https://hooks.example.com/v1/inbound/code");
  expect(await statusOf(at(open, "code"), await fromGitHub("{}"))).toBe(200);
  await operator.sources.rotateSourceSecret({ name, secret: "next", overlap: {} });
  expect(await statusOf(at(open, "code"), await fromGitHub("{}", { secret: "next" }))).toBe(200);
  expect(await statusOf(at(open, "code"), await fromGitHub("{}", { id: "late" }))).toBe(401);

  // Only a server that knows the public URL can verify a signature of it.
  const square = await createSource(operator, "pay", { scheme: { provider: Provider.SQUARE } });
  const signature = createHmac("sha256", SECRET).update(`${square.url}?a=1{}`).digest("base64");
  const request = { headers: { "x-square-hmacsha256-signature": signature }, body: "{}" };
  const statusAt = (weir: Weir) => statusOf({ url: `${at(weir, "pay").url}?a=1` }, request);
  expect([await statusAt(main), await statusAt(open)]).toEqual([200, 503]);

  await open.server.stop();
  expect(await rejectionsOf(operator, "code", 1)).toMatchObject([{ deliveryId: "late" }]);
});

test("weir restore lists the sources, which keep receiving during the hold", async () => {
  await using weir = await start({ env: WITH_KEY });
  const source = await createSource(await clientsOf(weir), "code");
  const env = { WEIR_DATABASE_URL: weir.databaseUrl };
  const { stdout } = await startCommand(["restore", "--yes"], { cwd: tmpdir(), env }).ended;
  expect(stdout).toContain("Sources: 1\n    sources/code\n");
  expect(await statusOf(source, await fromGitHub("{}"))).toBe(200);
});

// These mostly wait for timers. deadline.slow.test.ts checks how long a provider waits for its answer.

test.concurrent("without PostgreSQL, known sources receive, others get 503, and the counts are saved afterwards", async ({
  expect,
}) => {
  await using database = await createTestDatabase();
  await using proxy = await createProxy(database.url);
  await using weir = await start({ eventLog: "kafka", databaseUrl: proxy.url, env: WITH_KEY });
  const operator = await clientsOf(weir);
  const source = await createSource(operator, "code");

  await proxy.cut();
  const unknown = await post(at(weir, "other"), await fromGitHub("{}"));
  expect(await httpRejectionOf(unknown)).toMatchObject({ status: 503, reason: "DATABASE_UNAVAILABLE" });
  expect(await statusOf(source, await fromGitHub("{}"))).toBe(200);
  expect(await statusOf(source, await fromGitHub("{}", { secret: "wrong", id: "first" }))).toBe(401);
  await vi.waitFor(
    () => expect(JSON.stringify(weir.log())).toContain("Saving what sources have received failed"),
    PATIENT,
  );
  expect(await statusOf(source, await fromGitHub("{}", { secret: "wrong", id: "second" }))).toBe(401);

  await proxy.restore();
  expect(await rejectionsOf(operator, "code", 2)).toMatchObject([
    { deliveryId: "second" },
    { deliveryId: "first" },
  ]);
  expect((await operator.sources.getSource({ name: source.name })).source!.health!.acceptedCount).toBe(1n);
});

test.concurrent("if the event log hangs, the provider gets 503 whatever the server's own deadline", async ({
  expect,
}) => {
  await using database = await createTestDatabase();
  await using proxy = await createProxy(database.url);
  const env = { ...WITH_KEY, WEIR_REQUEST_TIMEOUT: "1h", WEIR_REQUEST_TIMEOUT_MAX: "1h" };
  await using weir = await start({ databaseUrl: proxy.url, env });
  const operator = await clientsOf(weir);
  const source = await createSource(operator, "code");

  proxy.silence();
  const response = await post(source, await fromGitHub("{}", { id: "unlucky" }));
  expect(response.status).toBe(503);
  expect(await response.json()).toMatchObject({
    message: expect.stringMatching(/^The request cannot be completed now\./),
    details: [
      { debug: { reason: expect.stringMatching(/^(PRODUCER_UNAVAILABLE|PUBLISH_OUTCOME_UNKNOWN)$/) } },
      {},
    ],
  });
  expect(response.headers.get("retry-after")).toBe("1");

  await proxy.cut();
  await proxy.restore();
  expect(await rejectionsOf(operator, "code", 1)).toMatchObject([
    { deliveryId: "unlucky", verified: true, likelyCause: expect.stringMatching(/ Cause: \w/) },
  ]);
});

test.concurrent("unfinished requests cannot keep a signed one out, and get 504 whatever the server's own deadline", async ({
  expect,
}) => {
  const limits = { WEIR_READ_LIMIT: "2MiB", WEIR_MAX_BATCH_SIZE: "1MiB", WEIR_MAX_BODY_MEMORY: "4MiB" };
  const deadlines = { WEIR_REQUEST_TIMEOUT: "1h", WEIR_REQUEST_TIMEOUT_MAX: "1h" };
  await using weir = await start({ env: { ...WITH_KEY, ...limits, ...deadlines } });
  const operator = await clientsOf(weir);
  const source = await createSource(operator, "code");
  const { headers } = await fromGitHub("{}", { secret: "wrong" });

  const unfinished = Array.from({ length: 8 }, () => httpRequest(source.url, { method: "POST", headers }));
  const statuses = unfinished.map(
    (request) => new Promise((resolve) => request.on("response", resolve).on("error", () => {})),
  );
  await Promise.all(
    unfinished.map((request) => new Promise((sent) => request.write(Buffer.alloc(900_000), sent))),
  );
  expect(await statusOf(source, await fromGitHub("x".repeat(900_000)))).toBe(200);

  for (const response of await Promise.all(statuses)) expect(response).toMatchObject({ statusCode: 504 });
  for (const rejection of await rejectionsOf(operator, "code", 8))
    expect(rejection).toMatchObject({ reason: "DEADLINE_EXCEEDED", verified: false });
  for (const request of unfinished) request.destroy();
});

test.concurrent("workers re-encrypt a source's secret, and a server without its key answers 503 until it is rotated", async ({
  expect,
}) => {
  const next = randomBytes(32).toString("base64");
  const operator = await clientsOf(main);
  await createSource(operator, "kept");
  const { name } = await createSource(operator, "lost");
  await using rotated = await start({ databaseUrl: main.databaseUrl, env: { WEIR_SECRET_KEYS: next } });
  const status = async (id: string) => statusOf(at(rotated, id), await fromGitHub("{}"));
  expect([await status("kept"), await status("lost")]).toEqual([503, 503]);

  await (await clientsOf(rotated)).sources.rotateSourceSecret({ name, secret: SECRET });
  expect([await status("kept"), await status("lost")]).toEqual([503, 200]);

  await main.startWorker({
    WEIR_WORKER_ROLES: "deliver",
    WEIR_SECRET_KEYS: `${next},${WITH_KEY.WEIR_SECRET_KEYS}`,
  });
  await vi.waitFor(async () => expect(await status("kept")).toBe(200), { timeout: 120_000, interval: 250 });
});
