import { join } from "node:path";
import { expect, test } from "vitest";
import { z } from "zod";

import { type ConsumeOptions, DeliveryState } from "../../sdk/deliveries.ts";
import { createWeirClient, type EventSchemas, Stage } from "../../sdk/index.ts";
import { runInProcess } from "../support/cli/command.ts";
import { blocksOf } from "../support/markdown.ts";
import { store, useFixture } from "../support/event-types/fixture.ts";
import { compileOrder, generateOrder, projectWith } from "../support/event-types/order.ts";

const suite = useFixture();

async function connect(schemas: EventSchemas, strict = false) {
  return createWeirClient({ baseUrl: suite.weir.baseUrl, token: await suite.weir.token(), schemas, strict });
}

async function subscribe(subscriptionId: string, filter: string): Promise<void> {
  await suite.client.subscriptions.createSubscription({
    subscriptionId,
    subscription: { filter, destination: { case: "pull", value: {} }, retry: { delays: [{ seconds: 1n }] } },
  });
}

test("filters find a message, and reading goes on past an event that does not fit", async () => {
  const weir = await connect({ order: compileOrder() });
  const [invalid] = await store(suite.client, "order", [{ count: "many" }]);
  const { name } = await weir.publish({ source: "/types", type: "order", data: { weightGrams: 1200n } });
  await weir.search.waitForEvent({ name, stage: Stage.STORED });

  const found = await Array.fromAsync(weir.list({ filter: "data.count = 0 data.weightGrams > 1000" }));
  expect(found.map((event) => [event.name, event.dataError])).toEqual([[name, undefined]]);

  const expected = [
    { dataError: expect.stringContaining("data.count: "), dataJson: '{"count":"many"}' },
    { data: { weightGrams: 1200n } },
  ];
  const query = { filter: 'type = "order"', withData: true };
  expect([await weir.get(invalid!), await weir.get(name)]).toMatchObject(expected);
  expect(await Array.fromAsync(weir.list({ ...query, orderBy: "time" }))).toMatchObject(expected);
  const followed = [];
  for await (const event of weir.tail({ ...query, last: 2 })) if (followed.push(event) === 2) break;
  expect(followed).toMatchObject(expected);
});

test("an event that does not fit fails its attempt with the path, and a corrected schema gets the retry", async () => {
  await subscribe("sizes", 'type = "size"');
  await store(suite.client, "size", [{ size: "17" }]);
  const handled: unknown[] = [];
  let name = "";
  for (const size of [z.number(), z.coerce.number()]) {
    const stop = new AbortController();
    const weir = await connect({ size: z.object({ size }) });
    await weir.consume(
      "sizes",
      ({ data }, delivery) => {
        handled.push([data, delivery.attempt]);
        ({ name } = delivery);
        stop.abort();
      },
      { signal: stop.signal, onError: () => stop.abort() },
    );
  }
  expect(handled).toEqual([[{ size: 17 }, 2]]);
  const { delivery } = await suite.client.deliveries.getDelivery({ name });
  expect(delivery!.attempts.map(({ error }) => error).join()).toContain("data.size: ");
});

test.each(["consume", "consumeBatch"] as const)(
  'with onInvalid: "reject", %s fails an event that does not fit at once, and goes on with its key',
  async (method) => {
    const id = method.toLowerCase();
    const weir = await connect({ [id]: z.object({ size: z.number() }) });
    await weir.ensureSubscription(id, {
      filter: `type = "${id}"`,
      ordered: true,
      retry: { delays: [{ seconds: 3_600n }] },
    });
    for (const size of ["17", 18]) await suite.client.publish({ source: "/types", type: id, data: { size } });
    const stop = new AbortController();
    const handled: unknown[] = [];
    const handle = (given: unknown): void => {
      handled.push(...[given].flat());
      stop.abort();
    };
    let name = "";
    const options: ConsumeOptions = {
      onInvalid: "reject",
      signal: stop.signal,
      onError: (_, delivery) => ({ name } = delivery),
    };
    await (method === "consume" ? weir.consume(id, handle, options) : weir.consumeBatch(id, handle, options));
    expect(handled).toMatchObject([{ data: { size: 18 } }]);
    const { delivery } = await suite.client.deliveries.getDelivery({ name });
    expect(delivery).toMatchObject({
      state: DeliveryState.FAILED,
      attempts: [{ error: expect.stringContaining("data.size: ") }],
    });
  },
);

test("no method of a strict client reads a renamed field as 0", async () => {
  await subscribe("items", 'type = "item"');
  const [name] = await store(suite.client, "item", [{ sku: "a", price: 4200 }]);
  const weir = await connect({ item: compileOrder().field["items"]!.message! }, true);
  const query = { filter: 'type = "item"', withData: true };
  const results = [(await weir.get(name!)).dataError];
  for (const events of [weir.list(query), weir.tail({ ...query, last: 1 })]) {
    for await (const { dataError } of events) {
      results.push(dataError);
      break;
    }
  }
  const stop = new AbortController();
  function finish(result: unknown): void {
    results.push(String(result));
    stop.abort();
  }
  await weir.consume("items", () => finish("handled"), { signal: stop.signal, onError: finish });
  expect(results).toEqual(Array(4).fill(expect.stringContaining("data.cents: missing")));
});

test("the guide's module is pushed, after a plan that says what it affects", { tags: "slow" }, async () => {
  const [order, mail] = ["com.acme.order.placed", "com.acme.mail.sent"];
  const project = projectWith({
    "schemas.ts": blocksOf("docs/guides/schemas.md").find(({ language }) => language === "ts")!.text,
  });
  generateOrder(project);
  const path = join(project, "schemas.ts");
  await suite.update(order, { description: "Kept", public: true });
  await subscribe("orders", 'type = "com.acme.order.*" data.count > 0');
  await store(suite.client, order, [{ weightGrams: 1 }, { weightGrams: "1" }, { weightGrams: true }]);
  await store(suite.client, mail, [{ to: "a@example.com", more: 1 }]);

  const token = await suite.weir.token({ scope: "events.read types.write" });
  expect(
    await runInProcess(["types", "push", path, "--dry-run", "--url", suite.weir.baseUrl, "--token", token]),
  ).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/Could not list the subscriptions: .*subscriptions\.read/),
  });

  const { stdout, stderr } = await suite.types("push", path, "--yes");
  expect(stderr).toContain("  0 of 1 recent event would not match.\n  No subscription gets this type.\n");
  expect(stderr).toMatch(
    /Warning: 1 of 3 recent events would not match.* data\.weightGrams: .*\n.* type: orders \(0 waiting; no live consumer\)\n/,
  );
  expect(stdout).toBe(`Saved ${mail}\nSaved ${order}\n`);
  const { eventType } = await suite.client.eventTypes.getEventType({ name: `eventTypes/${order}` });
  expect(eventType).toMatchObject({ description: "Kept", public: true });
  expect((await suite.types("push", path)).stdout).toBe("Nothing to change.\n");
  expect((await suite.types("generate", "--from", path)).stdout).toContain("weightGrams?: number | string");
});

test(
  "a date or a bigint that zod coerces is pushed as the JSON that carries it",
  { tags: "slow" },
  async () => {
    const project = projectWith({
      "schemas.ts": `import { z } from "zod";
      export const schemas = { due: z.object({ at: z.coerce.date(), cents: z.coerce.bigint() }) };`,
    });
    const valid = { at: new Date().toISOString(), cents: "-17" };
    await store(suite.client, "due", [
      valid,
      { ...valid, cents: 17 },
      { ...valid, at: {} },
      { ...valid, cents: "x" },
    ]);
    expect(await suite.types("push", join(project, "schemas.ts"), "--dry-run")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("2 of 4 recent events would not match"),
    });
  },
);

test("pushing a .proto file says what to push instead", async () => {
  const path = join(projectWith({ "order.proto": 'syntax = "proto3";' }), "order.proto");
  expect(await suite.types("push", path)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("export const schemas"),
  });
});

test.each([
  ["export const other = {};", "export const schemas"],
  ['import "./absent.js";', "absent.js"],
  ['import { z } from "zod"; export const schemas = { a: z.date() };', "a: Date cannot be represented"],
  [
    'import { z } from "zod"; export const schemas = { a: z.object({ at: z.date() }) };',
    "at #/properties/at. Use z.coerce.date().",
  ],
  [
    'import { z } from "zod/v3"; export const schemas = { a: z.string() };',
    "a: The schema lacks Standard JSON Schema",
  ],
])("pushing the module %j says what is wrong", { tags: "slow" }, async (text, message) => {
  const path = join(projectWith({ "schemas.ts": text }), "schemas.ts");
  expect(await suite.types("push", path)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(message),
  });
});

test.each([
  [0, "changed: safe.", { required: ["a"], properties: { b: {} } }],
  [1, "data.a: It is removed. Deployed readers reject new events.", { required: [] }],
  [1, "Not compared: data: ", { required: ["a"], not: { required: ["b"] } }],
])("types breaking exits with %i and says %j", async (code, text, schema) => {
  await suite.update("changed", { schema: '{"required": ["a"]}' });
  const path = join(projectWith({ "plain.json": JSON.stringify(schema) }), "plain.json");
  expect(await suite.types("breaking", path, "--type", "changed")).toMatchObject({
    code,
    stdout: expect.stringContaining(text),
  });
});

test("types breaking fails on an invalid filter, even without findings", async () => {
  const path = join(projectWith({ "plain.json": "{}" }), "plain.json");
  const args = ["breaking", path, "--type", "filtered", "--filter"];
  expect(await suite.types(...args, "time > now-1d")).toMatchObject({ code: 0 });
  expect(await suite.types(...args, "time >")).toMatchObject({ code: 2, stdout: "" });
});
