import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { create, type DescMessage, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { expect, test } from "vitest";

import { PullSchema, WebhookFormat, WebhookSchema } from "../../sdk/gen/weir/v1/subscription_pb.ts";
import { createWeirClient, type EventSchemas, Stage } from "../../sdk/index.ts";
import { type Run, runInProcess } from "../support/cli/command.ts";
import { blocksOf } from "../support/markdown.ts";
import { store, useFixture } from "../support/event-types/fixture.ts";
import { folderWith } from "../support/event-types/tools.ts";
import { compileMessages } from "./messages.ts";
import { compileProtos, projectWith } from "../support/event-types/order.ts";

const suite = useFixture({
  WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
  WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
});
const TYPE = "com.acme.order.priced";
const blocksIn = (language: string): string[] =>
  blocksOf("docs/guides/changing-events.md").flatMap((each) => (each.language === language ? each.text : []));

/** Embeds the descriptor as generated code does, because protoc-gen-es would take a second for each module. */
function moduleOf(proto: string): string {
  const file = compileProtos({ "order.proto": `syntax = "proto3"; ${proto}` }).getFile("order.proto")!;
  const descriptor = Buffer.from(toBinary(FileDescriptorProtoSchema, file.proto)).toString("base64");
  const project = projectWith({
    "schemas.ts": `import { fileDesc, messageDesc } from "@bufbuild/protobuf/codegenv2";
      export const schemas = { "${TYPE}": messageDesc(fileDesc("${descriptor}"), 0) };`,
  });
  return join(project, "schemas.ts");
}

/** Runs one of the guide's commands on a module. */
function run(command: "breaking" | "check" | "push", path: string): Promise<Run> {
  const words = blocksIn("sh")
    .flatMap((text) => text.split("\n"))
    .find((line) => line.includes(command))!
    .split(" ");
  return suite.types(...words.slice(2).map((word) => (word === "schemas.ts" ? path : word)));
}

async function connect(message: DescMessage) {
  const schemas: EventSchemas = { [TYPE]: message };
  return createWeirClient({
    baseUrl: suite.weir.baseUrl,
    token: await suite.weir.token(),
    schemas,
    strict: true,
  });
}

async function publish(message: DescMessage, data: object): Promise<string> {
  const weir = await connect(message);
  const { name } = await weir.publish({ source: "/shop", type: TYPE, data });
  await weir.search.waitForEvent({ name, stage: Stage.STORED });
  return name;
}

/** What a strict reader would bill for each stored event. */
async function bill(message: DescMessage, ...names: string[]): Promise<unknown[]> {
  const weir = await connect(message);
  return (await Promise.all(names.map((name) => weir.get(name)))).map(({ data, dataError }) => {
    const fields = data as Record<string, bigint>;
    return dataError === undefined ? (fields["amountCents"] ?? fields["priceCents"]) : "rejected";
  });
}

test("the guide's plain rename fails in CI, and no step of the safe ones bills 0", async () => {
  const protos = blocksIn("proto");
  const versions = compileMessages(protos).messages.map((message, index) => ({
    message,
    path: moduleOf(protos[index]!),
  }));
  const [first, sameJson, both, last] = [versions[0]!, versions[1]!, versions[2]!, versions[3]!];
  expect(await run("breaking", first.path)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("unchecked"),
  });
  await run("push", first.path);
  expect(await run("breaking", first.path)).toMatchObject({ code: 0, stdout: `${TYPE}: safe.\n` });

  const { subscriptions, deliveries } = suite.client;
  const name = "subscriptions/billing";
  await subscriptions.createSubscription({
    subscriptionId: "billing",
    subscription: {
      filter: `type = "${TYPE}" number(data.priceCents) > 0`,
      destination: { case: "pull", value: {} },
    },
  });
  const oldest = await publish(first.message, { priceCents: 1n });
  await deliveries.pullDeliveries({ subscription: name, consumer: "billing-1" });
  await expect
    .poll(async () => (await subscriptions.getSubscription({ name })).subscription!.health!.consumers, {
      timeout: 20_000,
    })
    .toHaveLength(1);

  const renamed = moduleOf(protos[0]!.replace("price_cents", "amount_cents"));
  const report = `${blocksIn("text")[0]!.trimEnd()}\n`;
  expect(await run("breaking", renamed)).toMatchObject({ code: 1, stdout: report });
  const sameFindings = { code: 0, stdout: expect.stringContaining(report.slice(report.indexOf("\n"))) };
  expect(await suite.types("check", renamed)).toMatchObject(sameFindings);
  expect(await suite.types("push", renamed, "--dry-run")).toMatchObject(sameFindings);

  expect(await run("breaking", sameJson.path)).toMatchObject({ code: 0 });
  const kept = await publish(sameJson.message, { amountCents: 2n });
  for (const { message } of [first, sameJson]) expect(await bill(message, oldest, kept)).toEqual([1n, 2n]);
  await store(suite.client, TYPE, [{ order: "", price_cents: 1 }]);
  expect(await run("breaking", sameJson.path)).toMatchObject({ code: 1 });

  await store(suite.client, TYPE, [{ order: "", priceCents: 1, tip: "none" }]);
  const withTip = moduleOf(protos[0]!.replace("}", "optional int32 tip = 9; }"));
  expect(await run("breaking", withTip)).toMatchObject({ code: 0 });
  expect(await run("check", withTip)).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("data.tip: "),
  });

  expect(await run("breaking", both.path)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("Strict readers must deploy first"),
  });
  await run("push", both.path);
  const step1 = await publish(both.message, { priceCents: 3n, amountCents: 3n });
  const step2 = await publish(both.message, { amountCents: 4n });

  expect(await run("breaking", last.path)).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/Filters that use it: billing\n.*Move the filters/),
  });
  await subscriptions.updateSubscription({
    subscription: { name, filter: `type = "${TYPE}" number(data.amountCents) > 0` },
    updateMask: { paths: ["filter"] },
  });
  expect(await run("breaking", last.path)).toMatchObject({ code: 0 });
  const events = [oldest, step1, step2, await publish(last.message, { amountCents: 5n })];
  expect(await bill(first.message, ...events)).toEqual([1n, 3n, "rejected", "rejected"]);
  expect(await bill(both.message, ...events)).toEqual([1n, 3n, 4n, 5n]);
  expect(await bill(last.message, ...events)).toEqual(["rejected", 3n, 4n, 5n]);
}, 120_000);

test("a finding names templates and counts tenants' subscriptions, or says that the token cannot see them", async () => {
  const cart = (properties: object): object => ({ properties: { items: { items: { properties } } } });
  await suite.update("cart", { public: true, schema: JSON.stringify(cart({ sku: {} })) });
  await store(suite.client, "cart", [{ items: [{}, { sku: "a" }] }, { items: [] }, "text", undefined]);
  // No event is stored after this, so the webhooks send nothing.
  const url = suite.weir.baseUrl;
  for (const [parent, subscriptionId, filter, value] of [
    [
      "",
      "body",
      "",
      { url, format: WebhookFormat.TEMPLATE, template: '{"a": ["Got ${data.items[0].sku:cut=9}"]}' },
    ],
    ["", "header", "", { url, eventHeaders: { "X-Sku": "${data.items[1].sku}" } }],
    ["", "other", "data.sku:*", { url }],
    ["tenants/acme", "theirs", 'NOT data.items[*].sku = "a"', undefined],
  ] as const) {
    const destination = value
      ? ({ case: "webhook", value: create(WebhookSchema, value) } as const)
      : ({ case: "pull", value: create(PullSchema) } as const);
    await suite.client.subscriptions.createSubscription({
      parent,
      subscriptionId,
      subscription: { filter: `type = "cart" ${filter}`, destination },
    });
  }
  const folder = folderWith({ "cart.json": { type: "cart", schema: cart({}) } });
  expect(JSON.parse((await suite.types("breaking", folder, "--json")).stdout)).toMatchObject({
    verdict: "breaking",
    findings: [
      {
        path: "data.items[*].sku",
        filters: { own: [], tenants: 1 },
        templates: { own: ["subscriptions/body", "subscriptions/header"], tenants: 0 },
        events: { checked: 4, matching: 1 },
      },
    ],
    subscriptions: { own: { length: 3 }, tenants: 1 },
  });

  const runWith = async (scope: string): Promise<Run> =>
    runInProcess(["types", "breaking", folder, "--url", url, "--token", await suite.weir.token({ scope })]);
  expect(await runWith("events.read")).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/Could not list the subscriptions: .*subscriptions\.read/),
  });
  expect(await runWith("subscriptions.read")).toMatchObject({
    code: 3,
    stdout: "",
    stderr: expect.stringContaining("events.read"),
  });
});
