import { createHmac } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { sign } from "@octokit/webhooks-methods";
import { Webhook } from "standardwebhooks";
import { describe, expect, test } from "vitest";

import { startReceiver } from "../support/deliveries/receiver.ts";
import { sql } from "../support/server/poison.ts";
import { HANDLER_SECRET, PROVIDER_SECRET, useSources } from "../support/cli/sources.ts";

const suite = useSources({ WEIR_PUBLIC_URL: "https://hooks.example.com" });
const { weir, output, json } = suite;
const SOON = { timeout: 30_000, interval: 100 };

/** Creates a token source with these options, and posts the bodies to it in order. */
async function receive(id: string, options: string, ...bodies: readonly string[]): Promise<void> {
  await output(
    `sources create ${id} --provider token --signature-header X-Token --secret-env PROVIDER_SECRET ${options}`,
  );
  for (const body of bodies) expect(await suite.post(id, body, { "x-token": PROVIDER_SECRET })).toBe(true);
}

describe.concurrent("a source", () => {
  test("with --id-from none makes an event of each request, in order", async ({ expect }) => {
    await using handler = await startReceiver();
    await output(
      `subscriptions create lamp --webhook ${handler.url} --format binary --ordered`,
      "--filter",
      'principal = "sources/lamp"',
    );
    const bodies = ['{"on":true}', '{"on":false}', '{"on":true}', "", ""];
    await receive("lamp", "--id-from none", ...bodies);
    await expect.poll(() => handler.requests.map(({ body }) => String(body)), SOON).toEqual(bodies);
    const { events } = await suite.fixture.clients.search.searchEvents({
      filter: 'principal = "sources/lamp"',
    });
    expect(new Set(events.map(({ position }) => position!.partition)).size).toBe(1);

    await expect.poll(() => output("sources get lamp"), SOON).toMatch(/^Accepted +5,/m);
    const shown = await output("sources get lamp");
    expect(shown).toMatch(/^Id from +none \(each request is an event/m);
    expect(shown).not.toMatch(/^Duplicates|not found/m);
  });

  test("without ids of its own needs a choice, of which the body's hash is one", async ({ expect }) => {
    const refusal = { code: 2, stderr: expect.stringContaining("--id-from-body-hash") as string };
    for (const provider of ["token", "custom"])
      expect(
        await weir(`sources create hashed --provider ${provider} --signature-header X-Token`),
      ).toMatchObject(refusal);
    await receive("hashed", "--id-from-body-hash", "on", "off", "on");
    await expect.poll(() => output("sources get hashed"), SOON).toMatch(/^Duplicates +1,/m);

    await output("sources update hashed --type-from body:type");
    await output("sources update hashed --id-from none");
    expect(await weir("sources update hashed --id-from=")).toMatchObject(refusal);
    expect(await output("sources update hashed --id-from-body-hash")).toMatch(
      /^Id from +a hash of the body/m,
    );
  });

  /** Posts as Shopify does. */
  async function fromShopify(source: string, id: string, topic: string, data: object, headers = {}) {
    const body = JSON.stringify(data);
    const signature = createHmac("sha256", PROVIDER_SECRET).update(body).digest("base64");
    const own = { "shopify-hmac-sha256": signature, "shopify-webhook-id": id, "shopify-topic": topic };
    await suite.post(source, body, { ...own, ...headers });
  }

  test("for Shopify has the action and the resource of an Events delivery, unless 0.12.0 created it", async ({
    expect,
  }) => {
    const stored = () =>
      sql(
        suite.fixture.weir,
        "select type, subject from events.event where source = '/sources/shop' order by id",
      );
    const productId = "gid://shopify/Product/1";
    const query_variables = { variantsId: "gid://shopify/ProductVariant/2", productId };
    const update = { topic: "Product", action: "update", query_variables };
    await output("sources create shop --provider shopify --secret-env PROVIDER_SECRET");
    await fromShopify("shop", "1", "Product", update);
    await fromShopify("shop", "2", "orders/paid", { id: 7, action: "capture" });
    await expect.poll(stored, SOON).toEqual([
      { type: "shopify.Product.update", subject: productId },
      { type: "shopify.orders.paid", subject: "7" },
    ]);

    await sql(suite.fixture.weir, "update admin.source set reads_shopify_events = default where id = 'shop'");
    await output("sources update shop --description older");
    await fromShopify("shop", "3", "Product", update);
    await expect.poll(stored, SOON).toContainEqual({ type: "shopify.Product", subject: null });
  });

  test("takes a redelivery for a duplicate although the first event lacks Shopify's X-Shopify-Test", async ({
    expect,
  }) => {
    await output("sources create again --provider shopify --secret-env PROVIDER_SECRET");
    await fromShopify("again", "1", "orders/paid", { id: 7 });
    await fromShopify("again", "1", "orders/paid", { id: 7 }, { "x-shopify-test": "true" });
    await expect.poll(() => output("sources get again"), SOON).toMatch(/^Duplicates +1,/m);
  });

  test.for([
    ["signed", 'type = "signed.paid"', "--extra-signature stripe", false],
    ["binary", 'source = "/sources/binary"', "--format binary", false],
    ["wrapped", 'source = "/sources/wrapped"', "--format json", true],
    ["unrelated", 'type = "unrelated.paid"', "--format binary", true],
    ["trusted", 'type = "trusted.paid" AND principal = copier', "--extra-signature stripe", true],
  ] as const)(
    "%s: a publisher's event with its source, for the filter %s and %s, is sent: %s",
    async ([id, filter, options, isSent], { expect }) => {
      await using handler = await startReceiver();
      await output(`subscriptions create ${id} --webhook ${handler.url} ${options} --filter`, filter);
      await receive(id, "--id-from body:id --type-from body:type", '{"id": "real", "type": "paid"}');
      const token = await suite.fixture.weir.token({ sub: "copier" });
      await output(`publish --source /sources/${id} --type ${id}.paid --data {"id":"copy"} --token ${token}`);

      const sent = () => handler.requests.map(({ body }) => /real|copy/.exec(String(body))![0]);
      if (isSent) return await expect.poll(sent, SOON).toContain("copy");
      await expect
        .poll(() => output(`deliveries list ${id} --json`), SOON)
        .toContain("not from that webhook source");
      await expect.poll(sent, SOON).toEqual(["real"]);
    },
  );

  test("that has lost its provider's request is a warning for a day, but not after a stranger's", async ({
    expect,
  }) => {
    const large = "x".repeat(2_000_000);
    for (const [id, token] of [
      ["lossy", PROVIDER_SECRET],
      ["junked", "wrong"],
    ] as const) {
      await receive(id, "--id-from none", "{}");
      await suite.post(id, token === "wrong" ? "{}" : large, { "x-token": token });
      await expect.poll(() => output(`sources get ${id}`), SOON).toMatch(/^Rejected +1 /m);
    }
    const status = async () => (await weir("status")).stdout;
    await expect
      .poll(status, SOON)
      .toMatch(/^sources\/lossy +warning .*rejected requests from its provider/m);
    expect(await status()).not.toContain("sources/junked");
    await sql(
      suite.fixture.weir,
      "update admin.source_rejection set rejected_at = rejected_at - interval '25 hours'",
    );
    await expect.poll(status, SOON).not.toContain("sources/lossy");
  });

  test("from 0.5.0 keeps the ids that a path into an array gave, until its locations change", async ({
    expect,
  }) => {
    const ids = async () => {
      const rows = await sql(
        suite.fixture.weir,
        "select id from events.event where source = '/sources/items' order by id",
      );
      return rows.map(({ id }) => id);
    };
    const post = (id: number) => suite.post("items", `{"items":[${id}]}`, { "x-token": PROVIDER_SECRET });
    await receive("items", "--id-from body:items.0", '{"items":[1]}');
    await sql(suite.fixture.weir, "update admin.source set reads_arrays = default where id = 'items'");
    await output("sources update items --description other");
    await post(2);
    await output("sources update items --subject-from body:shop");
    await post(3);
    await expect.poll(ids, SOON).toEqual(["1", "3", expect.stringMatching(/^sha256:/)]);
  });

  test("for Meta keeps a sender's START before their STOP with --subject-from", async ({ expect }) => {
    let attempts = 0;
    await using handler = await startReceiver(() => ((attempts += 1) === 1 ? 500 : 200));
    await output(
      "sources create chat --provider meta --secret-env PROVIDER_SECRET --subject-from body:entry.0.changes.0.value.messages.0.from",
    );
    expect(
      await weir(
        `subscriptions create chat --source chat --secret-env HANDLER_SECRET --webhook ${handler.url} --ordered --retry-delays 1s`,
      ),
    ).toMatchObject({ code: 0, stderr: "" });
    const [start, stop] = ["START", "STOP"].map((body) =>
      JSON.stringify({ entry: [{ changes: [{ value: { messages: [{ from: "1555", text: { body } }] } }] }] }),
    );
    for (const body of [start!, stop!])
      await suite.post("chat", body, { "x-hub-signature-256": await sign(PROVIDER_SECRET, body) });
    await expect
      .poll(() => handler.requests.map(({ body }) => String(body)), SOON)
      .toEqual([start, start, stop]);
  });

  test("that gives each event its own partition key causes a warning for --ordered", async ({
    expect,
    onTestFinished,
  }) => {
    const folder = mkdtempSync(join(tmpdir(), "weir-ordered-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const file = join(folder, "subscriptions.yaml");
    writeFileSync(
      file,
      "subscriptions: { filed: { filter: principal = sources/loose, ordered: true, pull: {} } }",
    );
    const warns = async (words: string, ...args: readonly string[]): Promise<boolean> => {
      const { code, stderr } = await weir(`subscriptions ${words}`, ...args);
      expect(code).toBe(0);
      return stderr.includes("Warning: sources/loose gives each event its own partition key");
    };
    await output("sources create loose --provider meta");
    expect(await warns("create loose --pull --source loose --dry-run")).toBe(false);
    expect(await warns("create loose --pull --source loose --ordered")).toBe(true);
    expect(await warns("apply --yes", file)).toBe(true);
    expect(
      await warns("update loose --any-principal --filter", "id = a AND NOT principal = sources/loose"),
    ).toBe(false);
    expect(
      await warns("update loose --filter", 'principal = sources/gone OR source = "/sources/loose"'),
    ).toBe(true);
    await output("sources update loose --id-from none");
    expect(await warns("create together --pull --source loose --ordered")).toBe(false);
  });

  test("for GitLab accepts a signing token, and forwards with the handler's", async ({ expect }) => {
    await using handler = await startReceiver();
    await output("sources create repo --provider gitlab --secret-env PROVIDER_SECRET");
    await output(
      `subscriptions create repo --source repo --secret-env HANDLER_SECRET --webhook ${handler.url}`,
    );
    const [body, now] = ['{"object_kind":"push"}', new Date()];
    const kept = { "x-gitlab-event": "Push Hook", "idempotency-key": "k1" };
    const signature = {
      "webhook-id": "k1",
      "webhook-timestamp": String(Math.floor(now.getTime() / 1_000)),
      "webhook-signature": new Webhook(PROVIDER_SECRET).sign("k1", now, body),
    };
    expect(await suite.post("repo", body, { ...kept, ...signature })).toBe(true);
    await expect.poll(() => handler.requests, SOON).toHaveLength(1);
    const headers = handler.requests[0]!.headers as Record<string, string>;
    expect(headers).toMatchObject({ ...kept, "ce-id": "k1", "ce-type": "gitlab.push" });
    expect(new Webhook(HANDLER_SECRET).verify(body, headers)).toEqual({ object_kind: "push" });
    expect(await output("sources get repo")).toMatch(/^Retries a 503 +no,/m);
  });

  test("for Twilio shows its URL with the fragment for retries, except in JSON", async ({ expect }) => {
    const url = "https://hooks.example.com/v1/inbound/texts";
    for (const words of ["sources create texts --provider twilio", "sources list"])
      expect(await output(words)).toContain(`${url}#rc=3&rp=ct,rt,5xx`);
    expect(await json("sources get texts")).toMatchObject({ url });
  });

  test("counts the requests in which it does not find the id or the type", async ({ expect }) => {
    const bodies = ['{"event_id":"e1","type":"a"}', '{"event_id":"e2"}', '{"evnet_id":"e3","type":"a"}'];
    await receive("typo", "--id-from body:evnet_id --type-from body:type", ...bodies);
    await expect
      .poll(() => output("sources get typo"), SOON)
      .toMatch(/^Id not found +2, .*\nType not found +1, /m);

    await receive("never", "--id-from body:evnet_id", bodies[0]!);
    const status = async () => (await weir("status")).stdout;
    await expect
      .poll(status, SOON)
      .toMatch(/^sources\/never +note +An inbound webhook has never found an id/m);
    expect(await status()).not.toContain("sources/typo");
  });

  test("counts a redelivery as a duplicate, and a different event with its id as a conflict", async ({
    expect,
  }) => {
    const [firing, resolved] = ["firing", "resolved"].map((state) =>
      JSON.stringify({ alert: { id: "a1", state } }),
    );
    await receive("alerts", "--id-from body:alert.id", firing!, firing!, firing!, resolved!);
    await expect
      .poll(() => output("sources get alerts"), SOON)
      .toMatch(/^Duplicates +2, .*\nConflicts +1, /m);
    expect(await json("dead-letters list --filter source=/sources/alerts")).toMatchObject({
      reason: "CONFLICT",
    });
  });
});

test.concurrent.for([
  ["once without an idempotency key", ""],
  ["once with an idempotency key", " --idempotency-key o-1"],
] as const)(
  "weir publish, run twice with one id, stores and delivers an event %s",
  async ([, key], { expect }) => {
    const { fixture } = suite;
    await using receiver = await startReceiver();
    const { name, source } = await fixture.webhook({ url: receiver.url });
    const publish = async () => {
      const { code, stdout } = await weir(
        `publish --source ${source} --type paid --id o-1 --wait --json${key}`,
      );
      expect(code).toBe(0);
      return JSON.parse(stdout) as { name: string; time: string; duplicate?: true };
    };
    const [first, second] = [await publish(), await publish()];
    expect(second).toMatchObject({ name: first.name, stage: "STAGE_STORED" });
    expect([first.duplicate, second.duplicate, second.time === first.time]).toEqual([undefined, true, true]);
    await output(`get ${second.name} --time ${second.time}`);

    const { events } = await fixture.clients.search.searchEvents({ filter: `source = "${source}"` });
    const { deliveries } = await fixture.clients.deliveries.listDeliveries({ parent: name });
    expect([events.length, deliveries.length]).toEqual([1, 1]);
    await expect.poll(() => receiver.requests.length, SOON).toBe(1);
  },
);

test("weir publish rejects an empty idempotency key, as from a variable that is not set", async () => {
  expect(await weir("publish --source /shop --type paid --idempotency-key=")).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("The idempotency key is empty") as string,
  });
});
