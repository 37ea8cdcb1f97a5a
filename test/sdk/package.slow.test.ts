import { existsSync, readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { build } from "vite";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { OUTBOX_INSTALL_SQL } from "#core/outbox/install-sql.ts";
import { createRequestSigner, generateSigningKey } from "#destinations/webhook/signing.ts";

import { blocksOf, ROOT } from "../support/markdown.ts";
import { bundleEnvironment } from "../support/programs/bundle-environment.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { installPackedSdk, JEST, type PackedSdk, type ScratchProject } from "../support/sdk/installed.ts";
import { untilConsuming } from "../support/sdk/running-consumer.ts";

/** The size limit, in gzipped bytes, for a page that publishes and searches. Most of it is protobuf-es and Connect. */
const BROWSER_BUDGET = 79_000;

const guideBlocks = (language: string): string[] =>
  blocksOf("docs/guides/testing.md").flatMap((block) => (block.language === language ? [block.text] : []));

/** The programs of the SDK's tour and reference. */
const SNIPPETS = ["sdk/README.md", "docs/reference/sdk.md"].flatMap((page) =>
  blocksOf(page).flatMap(({ language, text }) => (language === "ts" ? [text] : [])),
);
const snippetWith = (text: string): string => SNIPPETS.find((snippet) => snippet.includes(text))!;

const stack = new AsyncDisposableStack();
let project: ScratchProject & PackedSdk;
let weir: Weir;
beforeAll(async () => {
  project = stack.use(await installPackedSdk(["zod@4.7.4", JEST]));
  for (const name of ["schemas.ts", "weir.ts"]) project.write(name, snippetWith(`// ${name}`));
  weir = stack.use(await startWeir({ serve: true }));
}, INSTALL_MS);
afterAll(() => stack.disposeAsync());

test("the tarball contains only the build, the README and the licence", () => {
  const outside = project.packed.filter(
    (path) => !/^dist\/(cjs\/)?(lib\/core|sdk)\/[\w/-]+(\.d\.ts|\.js)$/.test(path),
  );
  expect(outside.sort()).toEqual(["LICENSE", "README.md", "dist/cjs/package.json", "package.json"]);
  expect(project.packed.filter((path) => path.includes("/testing/"))).toEqual([]);
  // Generated code that only the server needs, such as reflection, is left out.
  const generated = project.packed.filter((path) => path.startsWith("dist/sdk/gen/") && path.endsWith(".js"));
  expect(generated).toEqual(
    expect.arrayContaining(["dist/sdk/gen/weir/v1/ingest_pb.js", "dist/sdk/gen/weir/v1/search_pb.js"]),
  );
  expect(
    generated.filter((path) => !/^dist\/sdk\/gen\/(weir|google\/rpc|io\/cloudevents)\//.test(path)),
  ).toEqual([]);
});

test("the installed package works from plain JavaScript", async () => {
  project.write(
    "plain.js",
    `import * as sdk from "@weir/sdk";
import { createWeirAdminClient } from "@weir/sdk/admin";
import * as following from "@weir/sdk/tail";
import { SearchService } from "@weir/sdk/gen/weir/v1/search_pb";
const event = sdk.cloudEvent({ id: "1", source: "/shop", type: "t", time: "2026-11-01T09:30:00Z", data: "grün" });
const weir = sdk.createWeirClient({ baseUrl: "http://127.0.0.1:1", token: "none" });
const error = await weir.ingest.createEvent({ event }).catch(sdk.weirErrorOf);
console.log(JSON.stringify([
  Object.keys(sdk), SearchService.typeName, new TextDecoder().decode(sdk.dataOf(event)),
  sdk.attributeOf(event, "time"), sdk.formatEventName("/shop", "1"), error.reason ?? "not Weir's", error.code,
  Object.keys(createWeirAdminClient({ baseUrl: "http://127.0.0.1:1", token: "none" })), Object.keys(following),
]));`,
  );
  expect(JSON.parse(await project.run("node", ["plain.js"]))).toEqual([
    [
      "AttemptOutcome",
      "DeliveryState",
      "IngestService",
      "PostponeDelivery",
      "PublishError",
      "RejectDelivery",
      "RetryDelivery",
      "SearchService",
      "Severity",
      "Stage",
      "StatsError",
      "Summary",
      "activeTraceContext",
      "attributeOf",
      "cloudEvent",
      "createWeirClient",
      "dataOf",
      "formatCloudEvent",
      "formatEventName",
      "formatTenantName",
      "parseCloudEvent",
      "quoteFilterValue",
      "tenantIdIn",
      "toPlainEvent",
      "weirErrorOf",
    ],
    "weir.v1.SearchService",
    "grün",
    "2026-11-01T09:30:00Z",
    "events/%2Fshop:1",
    "not Weir's",
    expect.any(Number),
    [
      "accounting",
      "apiKeys",
      "audit",
      "consumers",
      "deadLetters",
      "erasures",
      "outboxes",
      "overview",
      "sources",
      "status",
    ],
    ["TailError", "createWeirTailClient"],
  ]);
});

test("every entry point has the same exports and errors in both module formats", async () => {
  expect(await project.run("node", ["--no-experimental-require-module", "formats.js"])).toBe("same\n");
});

test("no stream keeps its messages", async () => {
  expect(await project.run("node", ["--expose-gc", "memory.js"])).toBe("flat flat flat\n");
});

test("the outbox entry point works without a database library", async () => {
  project.write(
    "outbox.js",
    `import { recordEventStatement } from "@weir/sdk/outbox";
console.log(JSON.stringify(recordEventStatement({ type: "t", source: "/shop" }).values.slice(0, 2)));`,
  );
  expect(JSON.parse(await project.run("node", ["outbox.js"]))).toEqual(["t", "/shop"]);
});

test("a customer's TypeScript type-checks against the package, for Node.js and browsers", async () => {
  // The README's example uses the starter project's client.
  const starter = (name: string): string => readFileSync(join(ROOT, "examples/starter/src", name), "utf8");
  project.write("shop-schemas.ts", starter("schemas.ts"));
  const client = starter("weir.ts").replace("./schemas.ts", "./shop-schemas.ts");
  const typedCall = client + blocksOf("README.md").find(({ language }) => language === "ts")!.text;
  const snippets = [typedCall, ...SNIPPETS, ...guideBlocks("ts")].map(
    (snippet, index) => [`readme-${String(index)}.ts`, snippet] as const,
  );
  for (const [name, snippet] of snippets) project.write(name, snippet);
  project.write("browser.ts", BROWSER_PAGE);
  project.write(
    "wrong.ts",
    `import { cloudEvent } from "@weir/sdk";\nexport const event = cloudEvent({ id: "1", source: "/", type: "t" });\n`,
  );
  const tsc = (files: readonly string[], ...args: string[]): Promise<string> =>
    project.run("tsc", [
      "--noEmit",
      "--strict",
      "--module",
      "nodenext",
      "--target",
      "es2024",
      ...args,
      ...files,
    ]);
  const types = join(import.meta.dirname, "../../node_modules/@types");
  // Connect's declarations use HeadersInit, which Node's types lack. The browser check below skips nothing.
  await tsc(
    snippets.map(([name]) => name),
    "--lib",
    "es2024",
    "--types",
    "node",
    "--typeRoots",
    types,
    "--skipLibCheck",
    "--allowImportingTsExtensions",
  );
  await tsc(["browser.ts"], "--lib", "es2024,dom", "--types", "", "--exactOptionalPropertyTypes");
  await expect(
    tsc(["wrong.ts"], "--lib", "es2024,dom", "--types", "", "--skipLibCheck"),
  ).rejects.toMatchObject({
    stdout: expect.stringContaining("Property 'time' is missing") as string,
  });
}, 120_000);

test("a browser loads at most 79 KB for publishing and searching", async () => {
  project.write("browser.ts", BROWSER_PAGE);
  const built = await build({
    root: project.folder,
    configFile: false,
    logLevel: "silent",
    build: {
      write: false,
      modulePreload: false,
      rolldownOptions: { input: join(project.folder, "browser.ts"), preserveEntrySignatures: "strict" },
    },
  });
  if (!("output" in built)) throw new Error("one build was expected");
  const chunks = built.output.filter((each) => each.type === "chunk");
  expect(chunks.flatMap(({ moduleIds }) => moduleIds).filter((id) => /connect-node/.test(id))).toEqual([]);
  const loaded = new Set(chunks.filter(({ isEntry }) => isEntry));
  for (const { imports } of loaded)
    for (const chunk of chunks) if (imports.includes(chunk.fileName)) loaded.add(chunk);
  const modules = [...loaded].flatMap(({ moduleIds }) => moduleIds);
  expect(modules.filter((id) => /\/(admin|tail|deliveries)\/|(tail|subscription)_pb/.test(id))).toEqual([]);
  const size = [...loaded].reduce((sum, { code }) => sum + gzipSync(code).byteLength, 0);
  expect(size).toBeGreaterThan(20 * 1024);
  expect(size).toBeLessThanOrEqual(BROWSER_BUDGET);
});

test("the testing guide's tests pass, and its script leaves nothing behind and keeps the exit code", async () => {
  project.write("with-weir.sh", guideBlocks("sh")[0]!);
  for (const [index, text] of guideBlocks("ts").entries()) project.write(`guide-${String(index)}.ts`, text);
  const command = 'echo "$WEIR_DEV_DATA_DIR"; node --test guide-*.ts && exit 7';
  const env = { ...bundleEnvironment(), WEIR_DATABASE_URL: "must not be used" };
  const ended = await project
    .run("bash", ["with-weir.sh", "sh", "-c", command], env)
    .catch((error: unknown) => error);
  const { code, stdout, stderr } = ended as { code: number; stdout: string; stderr: string };
  expect(stdout + stderr).toContain("pass 5");
  expect(code).toBe(7);
  expect(existsSync(stdout.split("\n")[0]!)).toBe(false);
}, 120_000);

describe("the snippets of the tour and the reference, run against a real Weir", () => {
  let databaseUrl: string;

  beforeAll(async () => {
    databaseUrl = stack.use(await createEmptyDatabase()).url;
    await queryOnce(databaseUrl, OUTBOX_INSTALL_SQL);
    await queryOnce(
      databaseUrl,
      "create table orders (id text, amount int); create table invoices (order_id text, amount int)",
    );
    // Only now, because the tests above show that the package works without a database library.
    symlinkSync(join(ROOT, "node_modules/pg"), join(project.folder, "node_modules/pg"));
    await untilConsuming(weir);
  }, 180_000);

  async function run(snippet: string, scope = "events.write events.read"): Promise<readonly string[]> {
    project.write("snippet.ts", snippet);
    const env = {
      WEIR_URL: weir.baseUrl,
      WEIR_TOKEN: await weir.token({ scope }),
      DATABASE_URL: databaseUrl,
    };
    return (await project.run("node", ["snippet.ts"], env)).trimEnd().split("\n");
  }

  const recordedBy = (source: string) =>
    queryOnce(databaseUrl, `select type, subject from weir.outbox where source = '${source}'`);

  test("a subscription is created, and an order is published", async () => {
    expect(await run(snippetWith("createSubscription("), "events.read subscriptions.write")).toEqual([
      "subscriptions/invoicing",
    ]);
    expect(await run(snippetWith("idempotencyKey"))).toEqual([
      expect.stringMatching(/^events\/%2Fshop:[0-9a-f-]{36}$/),
    ]);
  });

  test("the order is invoiced in a transaction, and the process ends after the signal", async () => {
    const signal = `setImmediate(async () => {
  while ((await pool.query("select from invoices")).rowCount === 0) await pool.query("select pg_sleep(0.1)");
  process.emit("SIGTERM");
});`;
    await run(`${signal}\n${snippetWith("weir.consume")}`, "deliveries.pull");
    expect(await queryOnce(databaseUrl, "select * from invoices")).toEqual([
      { order_id: "order-17", amount: 120 },
    ]);
    expect(await recordedBy("/billing")).toEqual([{ type: "com.acme.invoice.created", subject: "order-17" }]);
  });

  test("the order is found and followed", async () => {
    expect(await run(snippetWith("weir.list"))).toEqual(["found: 120", "followed: order-17"]);
  });

  test("a generated client finds the order", async () => {
    expect(await run(snippetWith("weir.search.searchEvents"))).toEqual(["com.acme.order.placed"]);
  });

  test("a page follows the order with a token from its backend", async () => {
    const browser = `const send = fetch;
globalThis.fetch = async (url, init) => url === "/viewer-token" ? new Response(process.env.WEIR_TOKEN) : send(url, init);
globalThis.document = { body: { append: (text) => process.stdout.write(text.trim(), () => process.exit()) } };`;
    const { text } = blocksOf("docs/guides/browser.md").find((block) => block.text.includes("weir.tail"))!;
    const page = text.replace(/baseUrl: ".*?"/, "baseUrl: process.env.WEIR_URL");
    expect(await run(`${browser}\n${page}`)).toEqual(["order-17: 120."]);
  });

  test("an order and its event are committed together", async () => {
    await run(`${snippetWith("createOutbox")}
import { Client } from "pg";
const tx = new Client(process.env.DATABASE_URL);
await tx.connect();
await tx.query("begin");
await placeOrder(tx, "order-18", 80);
await tx.query("commit");
await tx.end();`);
    expect(await queryOnce(databaseUrl, "select * from orders")).toEqual([{ id: "order-18", amount: 80 }]);
    expect(await recordedBy("/shop")).toEqual([{ type: "com.acme.order.placed", subject: "order-18" }]);
  });

  test("the unit test passes without the URL of a Weir", async () => {
    project.write("snippet.ts", snippetWith("createTestClient"));
    expect(await project.run("node", ["snippet.ts"], { WEIR_URL: "" })).toBe("");
  });

  test("many events are published, and the one that is too old is reported", async () => {
    expect(await run(snippetWith("publisher("))).toEqual([
      expect.stringMatching(/^TIME_OUT_OF_WINDOW Event "[0-9a-f-]{36}" from "\/billing" was not published: /),
      "acknowledged: 999",
    ]);
  });

  test("more events than the first credit allows are streamed, and the process ends", async () => {
    expect(await run(snippetWith("streamEvents("))).toEqual(["accepted: 1000"]);
  });

  test("the cache of tokens makes one fetch for concurrent calls, and another after a failure", async () => {
    const program = `${snippetWith("cacheToken(")}
let fetches = 0;
const token = cacheToken(async () => (++fetches === 1 ? await Promise.reject(new Error()) : "t"));
for (let round = 0; round < 3; round += 1) await Promise.allSettled([token(), token(), token()]);
console.log(await token(), String(fetches));`;
    expect(await run(program)).toEqual(["t 2"]);
  });

  test("a CommonJS service does the same under Jest with its defaults", async () => {
    const scope = "events.write events.read subscriptions.write deliveries.pull";
    const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token({ scope }) };
    const report = await project.run(
      "node",
      ["node_modules/jest/bin/jest.js", "--json", "--cacheDirectory=.cache"],
      env,
    );
    expect(JSON.parse(report)).toMatchObject({ success: true, numPassedTests: 4 });
  });

  test("a signed webhook is accepted, and an altered one gets 401", async () => {
    const { secret } = generateSigningKey("hmac");
    const body =
      '{"specversion":"1.0","id":"1","source":"/shop","type":"com.acme.order.placed","data":{"amount":120}}';
    const sign = createRequestSigner({ keys: [{ secret }] });
    const headers = Object.fromEntries(
      sign("msg_1", { headers: [], body: Buffer.from(body) }, Date.now()).headers,
    );
    const requests = `process.env.WEBHOOK_SECRET = "${secret}";
for (const body of ${JSON.stringify([body, body.replace("120", "999")])}) {
  const init = { method: "POST", headers: ${JSON.stringify(headers)}, body };
  console.log(String((await POST(new Request("http://localhost/", init))).status));
}`;
    expect(await run(`${snippetWith("verifyWebhook")}\n${requests}`)).toEqual([
      "verified: com.acme.order.placed, amount 120",
      "204",
      "401",
    ]);
  });
});

/** A page that uses everything. */
const BROWSER_PAGE = `import { attributeOf, cloudEvent, createWeirClient, dataOf, formatEventName, PublishError, weirErrorOf } from "@weir/sdk";

export async function page(token: string, filter?: string): Promise<unknown> {
  const weir = createWeirClient({ baseUrl: location.origin, token: async () => token });
  const event = cloudEvent({ id: "1", source: "/shop", type: "t", time: new Date(), data: new Uint8Array([0xff]) });
  try {
    const publisher = weir.publisher({ onRefused: ({ reason }) => void reason });
    const receipt = await publisher.publish(event);
    await publisher.close();
    const found = await weir.search.getEvent({ name: formatEventName("/shop", "1") });
    const { events } = await weir.search.searchEvents({ pageSize: 10 });
    for await (const event of weir.list({ filter })) void event.name;
    return [receipt.name, dataOf(found.event?.cloudEvent), events.map((e) => attributeOf(e.cloudEvent, "time"))];
  } catch (error) {
    return error instanceof PublishError ? error.answer?.violations : weirErrorOf(error)?.violations;
  }
}
`;
