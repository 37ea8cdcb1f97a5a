import { readFileSync } from "node:fs";
import { join } from "node:path";
import { stripTypeScriptTypes } from "node:module";
import { expect, test } from "vitest";

import { runInProcess } from "../support/cli/command.ts";
import { compileErrors, expectAsyncApi, folderWith } from "../support/event-types/tools.ts";

const ROOT = join(import.meta.dirname, "../..");
const GUIDE = readFileSync(join(ROOT, "docs/guides/event-types.md"), "utf8");
const blockOf = (language: string): string =>
  new RegExp(`\`\`\`${language}\n(.*?)\`\`\``, "s").exec(GUIDE)![1]!;

const CODE = "*/ export const injected = 1; /*\u2028@ts-nocheck\r@deprecated";
const object = (properties: object, more: object = {}) => ({
  type: "object",
  properties,
  required: Object.keys(properties),
  ...more,
});

const FILES = {
  "invoice.json": blockOf("json"),
  "tree.json": {
    type: "tree",
    deprecated: true,
    schema: object(
      {
        children: { type: "array", items: { $ref: "#" } },
        leaf: { $ref: "#/$defs/a~1leaf", description: "A leaf." },
        anchored: { $ref: "#here" },
        pair: { type: "array", prefixItems: [{ type: "string" }, { type: "number" }], items: false },
        stock: { type: "object", additionalProperties: { type: "integer" } },
        free: { type: "object" },
        mixed: object({ a: { type: "string" } }, { additionalProperties: { type: "number" } }),
        note: { type: ["string", "null"] },
      },
      { $defs: { "a/leaf": { $anchor: "here", enum: ["oak", "ash"] } } },
    ),
  },
  // Their identifiers would be the same as each other's, or the interface's.
  "a.json": {
    type: "tree!",
    schema: {
      type: "array",
      items: { $ref: "#/definitions/a" },
      definitions: { a: { title: "Tree", type: "number" } },
    },
  },
  "b.json": { type: "events" },
  "d.json": { type: "loose", schema: object({ a: { type: "string" } }, { required: ["a", "b"] }) },
  "c.json": { type: "7/é", schema: false },
  "code.json": {
    type: `"; ${CODE.slice(0, 30)}`,
    description: CODE,
    schema: object(
      {
        [CODE]: { description: CODE, title: CODE, tsType: "1; export const injected = 1", const: CODE },
        "[k: string]": { enum: [CODE], tsEnumNames: ["injected"] },
        $ref: { type: "string" },
        local: { $ref: "#/properties/$ref", default: { $ref: "other.json" } },
      },
      { patternProperties: { "a*/": { description: CODE } } },
    ),
    example: { [CODE]: CODE, "[k: string]": CODE, $ref: "other.json", local: "" },
  },
};

const PROGRAM = `
import { cloudEvent, type CloudEventInit, createWeirClient, type PlainEvent, type TypedEvent, type WeirClient } from "@weir/sdk";
import { createWeirDeliveryClient } from "@weir/sdk/deliveries";
import { createOutbox, type OutboxEvent, recordEventStatement } from "@weir/sdk/outbox";
import { verifyWebhook } from "@weir/sdk/webhook";
import type { Events } from "./events.js";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function is<Expected>(): <Actual>(value: Actual, ...error: Same<Actual, Expected> extends true ? [] : [never]) => void;
declare const tx: { query(text: string, values: unknown[]): Promise<unknown> };
const options = { baseUrl: "", token: "" };
const weir = createWeirClient<Events>(options);
const type = "com.acme.invoice.paid";
const paid = { source: "/", type, data: { invoice: "1", total: 1 } } as const;

await weir.publish(paid);
await weir.publish({ source: "/", type: "events" });
await weir.publish({ source: "/", type: "loose", data: { a: "", b: 1 } });
await createOutbox<Events>().record(tx, paid);
cloudEvent<Events>({ ...paid, id: "1", time: new Date() });
// @ts-expect-error
await weir.publish({ ...paid, type: "unknown" });
// @ts-expect-error
await weir.publish({ ...paid, data: { invoice: "1", total: "1" } });
// @ts-expect-error
await weir.publish({ ...paid, data: { invoice: "1", total: 1, misspelt: 1 } });
// @ts-expect-error
await weir.publish({ ...paid, type: "tree" });
// @ts-expect-error
await weir.publish({ source: "/", type });
// @ts-expect-error
await createOutbox<Events>().record(tx, { ...paid, data: {} });
// @ts-expect-error
cloudEvent<Events>({ ...paid, id: "1", time: new Date(), type: "unknown" });

function handle(event: TypedEvent<Events, PlainEvent>) {
  if (event.type === type) is<number>()(event.data.total);
  if (event.type === "tree!") is<number[]>()(event.data);
  if (event.type === "events") is<unknown>()(event.data);
  if (event.type !== "tree") return;
  const { leaf, anchored, pair, stock, free, note } = event.data.children[0];
  is<"oak" | "ash">()(leaf);
  is<"oak" | "ash">()(anchored);
  is<number>()(pair[1]);
  is<number>()(stock.any);
  is<unknown>()(free.any);
  is<string | null>()(note);
}
handle(await weir.get("name"));
await weir.consume("id", handle);
await createWeirDeliveryClient<Events>(options).consume("id", (event) => handle(event));
for await (const event of weir.list({ withData: true })) handle(event);
for await (const event of weir.tail({ withData: true })) handle(event);
for await (const event of weir.list()) if (event.type === type) is<number | undefined>()(event.data?.total);
for await (const event of weir.tail({ last: 1 })) if (event.type === type) is<number | undefined>()(event.data?.total);
const hook = await verifyWebhook<Events>(new Request(""), { secret: "" });
if (hook.type === type) is<number>()(hook.data.total);

// Without the type argument.
const plain = createWeirClient(options);
is<WeirClient>()(plain);
is<WeirClient>()(plain as ReturnType<typeof createWeirClient>);
await plain.publish({ source: "/", type: "any" });
await createOutbox().record(tx, { source: "/", type: "any", data: "text" });
is<PlainEvent<Date>>()(await plain.get<Date>("name"));
await plain.consume<Date>("id", (event) => is<PlainEvent<Date>>()(event));
await plain.consume("id", (event: PlainEvent<Date>) => event);
for await (const event of plain.list<Date>({ withData: true })) is<PlainEvent<Date>>()(event);
for await (const event of plain.tail<Date>({ withData: true })) is<PlainEvent<Date>>()(event);
// @ts-expect-error
await plain.publish<Date>({ source: "/", type: "any", data: 1 });

// Fakes and wrappers that know nothing of the type argument.
declare function wrap<Input, Output>(run: (input: Input) => Output): (input: Input) => Output;
export const fakeClient: typeof createWeirClient = () => plain;
export const fakeDeliveries: typeof createWeirDeliveryClient = () => plain;
export const fakeEvent: typeof cloudEvent = (init: CloudEventInit) => cloudEvent(init);
export const fakeStatement: typeof recordEventStatement = (event: OutboxEvent) => recordEventStatement(event);
wrap(cloudEvent)({ source: "/", type: "any", id: "1", time: new Date() });
type Init = Parameters<typeof cloudEvent>[0];
export interface OwnInit extends Init {}
`;

async function run(subcommand: string, folder: string): Promise<string> {
  const { code, stdout, stderr } = await runInProcess(["types", subcommand, "--from", folder]);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  return stdout;
}

test(
  "the generated file has no code, and types every way to send and receive",
  { timeout: 120_000 },
  async () => {
    const events = await run("generate", folderWith(FILES));
    expect(
      stripTypeScriptTypes(events)
        .replaceAll(/^\/\/[^\n]*|\/\*\*.*?\*\//gs, "")
        .trim(),
    ).toBe("");
    expect(events).not.toMatch(/\n[ *]*@ts-/);
    expect(
      await compileErrors({ "events.ts": events, "program.ts": PROGRAM, "guide.ts": blockOf("ts") }),
    ).toBe("");
  },
);

test("the example shop's types are generated from its schemas", async () => {
  const shop = join(ROOT, "examples/shop");
  expect(await run("generate", join(shop, "event-types"))).toBe(
    readFileSync(join(shop, "events.ts"), "utf8"),
  );
});

test(
  "the official parser accepts the AsyncAPI document, and follows its references",
  { timeout: 120_000 },
  async () => {
    const messages = await expectAsyncApi(await run("export", folderWith(FILES)));
    const named = (name: string) => messages.find((message) => message.name() === name)!;
    expect(messages).toHaveLength(Object.keys(FILES).length);
    expect(named("com.acme.invoice.paid").examples().all()[0]!.payload()).toEqual({
      invoice: "A-1",
      total: 120,
    });
    expect(named("tree").payload()!.properties()!["anchored"]!.enum()).toEqual(["oak", "ash"]);
  },
);
