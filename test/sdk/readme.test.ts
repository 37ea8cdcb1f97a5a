import { afterAll, beforeAll, expect, test } from "vitest";

import { createSigner, generateSigningKey } from "#destinations/webhook/signing.ts";

import { startWeir, type Weir } from "../support/weir.ts";
import { installPackedSdk, readmeSnippets, type ScratchProject } from "./installed.ts";
import { untilConsuming } from "./running-consumer.ts";

// Runs the README's snippets unchanged, in a customer's project, against a real Weir.

const [quickStart, first, second, third, fourth, consuming, verifying, ...more] = readmeSnippets();

let project: ScratchProject;
let weir: Weir;
beforeAll(async () => {
  project = await installPackedSdk();
  weir = await startWeir({ workers: true });
  await untilConsuming(weir);
}, 180_000);
afterAll(async () => {
  project[Symbol.dispose]();
  await weir[Symbol.asyncDispose]();
});

async function run(snippet = "", scope = "events.write events.read"): Promise<readonly string[]> {
  project.write("snippet.ts", snippet);
  const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token({ scope }) };
  return (await project.run("node", ["snippet.ts"], env)).trimEnd().split("\n");
}

test("the README has seven snippets", () => expect(more).toEqual([]));

test("an event is published and read back", async () => {
  expect(await run(first)).toEqual([
    expect.stringMatching(/^accepted: events\/%2Fshop:[0-9a-f-]{36}$/),
    'stored: {"amount":120,"currency":"EUR"}',
  ]);
});

test("many events are published, and the one that is too old is reported", async () => {
  expect(await run(second)).toEqual([
    expect.stringMatching(
      /^TIME_OUT_OF_WINDOW Event "[0-9a-f-]{36}" from "\/thermometers" was not published: /,
    ),
    "acknowledged: 999",
  ]);
});

test("events are found by a filter, counted and exported", async () => {
  const [newest, total, ...exported] = await run(third);
  expect(newest).toMatch(/^newest: events\/%2Fshop:[0-9a-f-]{36}$/);
  expect(total).toBe("total: 1, types: com.acme.order.placed");
  const events = exported.map((line) => JSON.parse(line) as { id: string; data: unknown });
  expect(events).toMatchObject([
    { id: newest!.slice(-36), type: "com.acme.order.placed", data: { amount: 120, currency: "EUR" } },
  ]);
});

test("events are followed, and the tail has a cursor to resume from", async () => {
  expect(await run(fourth)).toEqual([
    expect.stringMatching(/^followed: events\/%2Fshop:[0-9a-f-]{36}$/),
    expect.stringMatching(/^cursor: [\w-]+$/),
  ]);
});

test("the quick start publishes JSON and reads it back as plain objects", async () => {
  const [amount, listed, ...rest] = await run(quickStart);
  expect([amount, rest]).toEqual(["amount: 120", []]);
  expect(JSON.parse(listed!)).toMatchObject({ source: "/billing", data: { amount: 120 } });
});

test("a subscription is consumed, and the process ends after the signal", async () => {
  const scope = "events.write events.read subscriptions.write deliveries.pull";
  expect(await run(consuming, scope)).toEqual(["invoice: 120, attempt 1"]);
});

test("a signed webhook is accepted, and an altered one gets 401", async () => {
  const { secret } = generateSigningKey("hmac");
  const body = '{"specversion":"1.0","id":"1","source":"/shop","type":"paid","data":{"amount":120}}';
  const timestamp = Math.floor(Date.now() / 1_000);
  const headers = {
    "webhook-id": "msg_1",
    "webhook-timestamp": String(timestamp),
    "webhook-signature": createSigner(secret)("msg_1", timestamp, Buffer.from(body)),
  };
  const requests = `process.env.WEBHOOK_SECRET = "${secret}";
for (const body of ${JSON.stringify([body, body.replace("120", "999")])}) {
  const init = { method: "POST", headers: ${JSON.stringify(headers)}, body };
  console.log(String((await POST(new Request("http://localhost/", init))).status));
}`;
  expect(await run(`${verifying}\n${requests}`)).toEqual(["verified: paid, amount 120", "204", "401"]);
});
