import { spawn } from "node:child_process";
import { createHmac, randomBytes } from "node:crypto";
import { once } from "node:events";
import { tmpdir } from "node:os";
import * as github from "@octokit/webhooks-methods";
import { Webhook } from "standardwebhooks";
import Stripe from "stripe";
import { Webhook as SvixWebhook } from "svix";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../deliveries/fixture.ts";
import { type Received, startReceiver } from "../deliveries/receiver.ts";
import { blocksOf, ROOT } from "../docs/markdown.ts";
import { LIBRARIES } from "../webhooks/provider-libraries.ts";
import { type Run, runInProcess, startCommand } from "./command.ts";

type Headers = Record<string, string>;

const [PROVIDER_SECRET, HANDLER_SECRET] = [newSecret(), newSecret()];
/** Parsing and serialising it again would change it. */
const bodyOf = (id: string): string =>
  `{\n  "id": "${id}", "event_id": "${id}", "type": "invoice.paid", "action": "opened", "big": 12345678901234567890, "text": "grün"\n}\n`;

let fixture: DeliveryFixture;
let env: Record<string, string>;
beforeAll(async () => {
  fixture = await startDeliveryFixture();
  const connection = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token() };
  env = { ...connection, PROVIDER_SECRET, HANDLER_SECRET };
}, 60_000);
afterAll(() => fixture[Symbol.asyncDispose]());

function newSecret(): string {
  return `whsec_${randomBytes(24).toString("base64")}`;
}

/** Runs a command. The first argument is split at spaces. */
function weir(words: string, ...args: readonly string[]): Promise<Run> {
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  return runInProcess([...words.split(" "), ...args]).finally(() => vi.unstubAllEnvs());
}

/** Runs a command that must succeed, and returns its output. */
async function output(words: string, ...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await weir(words, ...args);
  if (code !== 0) throw new Error(`weir ${words} exited with ${code}: ${stderr}`);
  return stdout;
}

async function json<T = unknown>(words: string, ...args: readonly string[]): Promise<T> {
  return JSON.parse(await output(words, ...args, "--json")) as T;
}

/** Posts to a source, and resolves with whether it accepted the request. */
async function post(source: string, body: string, headers: Headers): Promise<boolean> {
  const response = await fetch(`${fixture.weir.baseUrl}/v1/inbound/${source}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body,
  });
  await response.body?.cancel();
  return response.ok;
}

function stripeHeaders(payload: string, secret = PROVIDER_SECRET): Headers {
  return { "stripe-signature": Stripe.webhooks.generateTestHeaderString({ payload, secret }) };
}

function standardHeaders(prefix: string, id: string, body: string): Headers {
  const now = new Date();
  return {
    [`${prefix}-id`]: id,
    [`${prefix}-timestamp`]: String(Math.floor(now.getTime() / 1_000)),
    [`${prefix}-signature`]: new Webhook(PROVIDER_SECRET).sign(id, now, body),
  };
}

describe("weir sources", () => {
  test("prints the URL before there is a secret, and accepts requests once it is saved", async () => {
    const url = `${fixture.weir.baseUrl}/v1/inbound/later`;
    const created = await weir("sources create later --provider stripe");
    expect(created.stdout).toContain(url);
    expect(created.stderr).toContain("weir sources rotate-secret later --secret-env");
    expect(created.stdout + created.stderr).not.toContain("whsec_");
    const body = bodyOf("evt_1");
    expect(await post("later", body, stripeHeaders(body))).toBe(false);
    await expect.poll(() => output("sources get later")).toMatch(/^Rejected +1 SIGNATURE_MISMATCH$/m);

    const rotate = "sources rotate-secret later --secret-env";
    expect(await output(`${rotate} PROVIDER_SECRET --overlap 0`)).not.toContain("Old secret");
    await expect.poll(() => post("later", body, stripeHeaders(body))).toBe(true);
    await expect.poll(() => output("sources")).toMatch(/^later +stripe +1 +\d+ +\d{4}-\S+ +http/m);
    expect(await output(rotate, "HANDLER_SECRET")).toMatch(/^Old secret +valid until \d{4}-/m);

    expect(await weir("sources delete later")).toMatchObject({ code: 1 });
    expect(await json("sources delete sources/later --yes")).toMatchObject({ name: "sources/later", url });
    expect(await weir("sources get later")).toMatchObject({ code: 1 });
  });

  test("changes only the given settings", async () => {
    await output(
      "sources create erp --provider custom --secret-env PROVIDER_SECRET --signature-header X-Sig --signature-hash sha1",
      ..."--id-from body:id --type-from body:type --tenant tenants/auth0%7C1".split(" "),
    );
    expect(await json("sources update erp --type-from header:X-Kind --description ERP")).toMatchObject({
      description: "ERP",
      tenant: "auth0|1",
      scheme: { header: "X-Sig", hash: "SIGNATURE_HASH_SHA1" },
      locations: { id: "body:id", type: "header:X-Kind" },
    });
    expect(
      await json("sources update erp --provider custom --signature-header X-New --tenant="),
    ).toMatchObject({
      description: "ERP",
      tenant: "",
      scheme: { header: "X-New" },
    });
  });

  test("lists rejections with the provider's delivery id, and lets no text control the terminal", async () => {
    await output(
      "sources create wrong --provider github --secret-env PROVIDER_SECRET --description a\u202eb",
    );
    for (const id of ["first", "second\u009b2J"]) {
      const headers = { "x-github-delivery": id, "x-hub-signature-256": await github.sign("another", "{}") };
      expect(await post("wrong", "{}", headers)).toBe(false);
    }
    await expect
      .poll(() => output("sources rejections wrong"))
      .toMatch(/SIGNATURE_MISMATCH +no +first +.*secret/);
    await expect
      .poll(async () => (await weir("sources rejections wrong --limit 1")).stderr)
      .toContain("--limit");
    const shown = (await output("sources rejections wrong")) + (await output("sources get wrong"));
    expect(shown).toContain("a\ufffdb");
    expect(shown).not.toMatch(/[\u009b\u202e]/);
  });

  test.each([
    ["sources create a", "--provider stripe"],
    ["sources create a --provider stripe --secret-env MISSING", "missing or empty"],
    ["sources create a --provider token", "header"],
    ["sources update a", "at least one setting"],
    ["subscriptions create a --source a --webhook https://example.com", "--source needs --secret-env"],
    ["subscriptions create a --source a --webhook https://example.com --format json", "cannot be used with"],
    ["listen --source a --forward-to localhost:3000", "--source needs --secret-env"],
  ])("%s exits with 2 and says: %s", async (words, message) => {
    expect(await weir(words)).toMatchObject({ code: 2, stderr: expect.stringContaining(message) as string });
  });
});

/** Both ends of one provider. */
interface Ends {
  /** The value of --provider, and any further options. */
  readonly provider: string;
  sign(this: void, id: string, body: string): Headers | Promise<Headers>;
  /** Checks a request as the provider's handler would, with HANDLER_SECRET. */
  verify(this: void, body: string, headers: Headers): unknown;
  /** The provider's headers that the handler needs, for the id "real". */
  readonly kept?: Headers;
}

const hmac = (secret: string, text: string, encoding: "hex" | "base64", hash = "sha256"): string =>
  createHmac(hash, secret).update(text).digest(encoding);

const unixTime = (): string => String(Math.floor(Date.now() / 1_000));

const paddleSignature = (secret: string, time: string, body: string): string =>
  `ts=${time};h1=${hmac(secret, `${time}:${body}`, "hex")}`;

/** Shopify's library rejects a request that lacks one of these. */
const shopifyHeaders = (id: string): Headers => ({
  "x-shopify-webhook-id": id,
  "x-shopify-topic": "orders/create",
  "x-shopify-shop-domain": "acme.myshopify.com",
  "x-shopify-api-version": "2025-07",
});

const ENDS: Readonly<Record<string, Ends>> = {
  stripe: {
    provider: "stripe",
    sign: (_, body) => stripeHeaders(body),
    verify: (body, headers) => LIBRARIES.stripe(HANDLER_SECRET, headers, body),
  },
  github: {
    provider: "github",
    sign: async (id, body) => ({
      "x-github-delivery": id,
      "x-github-event": "issues",
      "x-hub-signature-256": await github.sign(PROVIDER_SECRET, body),
    }),
    verify: (body, headers) => LIBRARIES.github(HANDLER_SECRET, headers, body),
    kept: { "x-github-delivery": "real", "x-github-event": "issues" },
  },
  shopify: {
    provider: "shopify",
    sign: (id, body) => ({
      ...shopifyHeaders(id),
      "x-shopify-hmac-sha256": hmac(PROVIDER_SECRET, body, "base64"),
    }),
    verify: (body, headers) => headers["x-shopify-hmac-sha256"] === hmac(HANDLER_SECRET, body, "base64"),
    kept: shopifyHeaders("real"),
  },
  slack: {
    provider: "slack",
    sign(_, body) {
      const time = unixTime();
      const signature = `v0=${hmac(PROVIDER_SECRET, `v0:${time}:${body}`, "hex")}`;
      return { "x-slack-request-timestamp": time, "x-slack-signature": signature };
    },
    verify: (body, headers) =>
      headers["x-slack-signature"] ===
      `v0=${hmac(HANDLER_SECRET, `v0:${headers["x-slack-request-timestamp"]}:${body}`, "hex")}`,
  },
  paddle: {
    provider: "paddle",
    sign: (_, body) => ({ "paddle-signature": paddleSignature(PROVIDER_SECRET, unixTime(), body) }),
    verify: (body, { "paddle-signature": header = "" }) =>
      header === paddleSignature(HANDLER_SECRET, /^ts=(\d+)/.exec(header)![1]!, body),
  },
  standard: {
    provider: "standard",
    sign: (id, body) => standardHeaders("webhook", id, body),
    verify: (body, headers) => new Webhook(HANDLER_SECRET).verify(body, headers),
  },
  svix: {
    provider: "svix",
    sign: (id, body) => standardHeaders("svix", id, body),
    verify(body, headers) {
      new SvixWebhook(HANDLER_SECRET).verify(body, headers);
      return headers["svix-signature"];
    },
    kept: { "svix-id": "real" },
  },
  custom: {
    provider:
      "custom --signature-header X-Sig --signature-value v=${signature} --signed-text ${timestamp}:${body} " +
      "--timestamp-header X-Time --signature-hash sha512 --signature-encoding base64 --id-from body:id",
    sign(_, body) {
      const time = unixTime();
      return { "x-time": time, "x-sig": `v=${hmac(PROVIDER_SECRET, `${time}:${body}`, "base64", "sha512")}` };
    },
    verify: (body, headers) =>
      headers["x-sig"] === `v=${hmac(HANDLER_SECRET, `${headers["x-time"]}:${body}`, "base64", "sha512")}`,
  },
  token: {
    provider: "token --signature-header X-Token --signature-value t=${signature} --id-from header:X-Id",
    sign: (id) => ({ "x-token": `t=${PROVIDER_SECRET}`, "x-id": id }),
    verify: (_, headers) => headers["x-token"] === `t=${HANDLER_SECRET}`,
    kept: { "x-id": "real" },
  },
};

describe("--source", () => {
  /** It matches the forgery too. */
  const FILTER = "id = real OR id = forged";

  async function listenerOf(source: string): Promise<string | undefined> {
    const { subscriptions } = await fixture.clients.subscriptions.listSubscriptions({ query: "weir listen" });
    return subscriptions.find(({ filter }) => filter.includes(`sources/${source}`))?.name;
  }

  async function forwardedTo(parent: string): Promise<string[]> {
    const { deliveries } = await fixture.clients.deliveries.listDeliveries({ parent });
    return deliveries.map(({ event }) => event.split(":").at(-1)!);
  }

  test.each(Object.entries(ENDS))(
    "a %s handler accepts what a subscription and weir listen forward, and gets no forgery",
    async (id, { provider, sign, verify, kept = {} }) => {
      await using remote = await startReceiver();
      await using local = await startReceiver();
      await output(`sources create ${id} --secret-env PROVIDER_SECRET --provider ${provider}`);
      const source = `--source ${id} --secret-env HANDLER_SECRET`;
      const created = await output(
        `subscriptions create ${id} ${source} --webhook ${remote.url} --filter`,
        FILTER,
      );
      expect(created).not.toContain("whsec_");
      const args = ["listen", FILTER, ...source.split(" "), "--forward-to", local.url];
      const listening = startCommand(args, { cwd: tmpdir(), env });
      await expect.poll(() => listenerOf(id), { timeout: 30_000 }).toBeDefined();

      for (const event of ["unwanted", "real"])
        expect(await post(id, bodyOf(event), await sign(event, bodyOf(event)))).toBe(true);
      await expect.poll(() => [remote.requests.length, local.requests.length]).toEqual([1, 1]);
      for (const { body, headers } of [remote.requests[0], local.requests[0]] as Received[]) {
        expect(String(body)).toBe(bodyOf("real"));
        expect(await verify(String(body), headers as Headers)).toBeTruthy();
        expect(headers).toMatchObject({ "content-type": "application/json", ...kept });
      }

      const type = String(remote.requests[0]!.headers["ce-type"]);
      await output(
        `publish --source /sources/${id} --type ${type} --id forged --wait --data`,
        bodyOf("forged"),
      );
      expect(await forwardedTo(`subscriptions/${id}`)).toEqual(["real"]);
      expect(await forwardedTo((await listenerOf(id))!)).toEqual(["real"]);
      listening.kill("SIGINT");
      const { code, stderr } = await listening.ended;
      expect([code, stderr.includes("whsec_")]).toEqual([0, false]);
    },
    60_000,
  );

  test("a handler's 400 is retried, and rotate-secret replaces the secret that it checks", async () => {
    const isValid = ({ body, headers }: Received): Promise<boolean> =>
      LIBRARIES.stripe(HANDLER_SECRET, headers as Headers, String(body));
    await using handler = await startReceiver(async (request) => ((await isValid(request)) ? 204 : 400));
    await output("sources create rotated --provider stripe --secret-env PROVIDER_SECRET");
    await output(
      `subscriptions create rotated --source rotated --secret-env PROVIDER_SECRET --webhook ${handler.url} --retry-delays 1s,1s,1s,5s,5s,30s`,
    );
    expect(await post("rotated", bodyOf("real"), stripeHeaders(bodyOf("real")))).toBe(true);
    await expect.poll(() => handler.requests.length).toBeGreaterThan(0);

    await output("subscriptions rotate-secret rotated --secret-env HANDLER_SECRET --overlap 0");

    await expect.poll(() => isValid(handler.requests.at(-1)!)).toBe(true);
  });

  test("weir listen retries a handler's 400 too", async () => {
    await using handler = await startReceiver(() => (handler.requests.length === 1 ? 400 : 204));
    await output("sources create retried --provider stripe --secret-env PROVIDER_SECRET");
    const args = `listen --source retried --secret-env HANDLER_SECRET --forward-to ${handler.url}`;
    const listening = startCommand(args.split(" "), { cwd: tmpdir(), env });
    onTestFinished(async () => {
      listening.kill("SIGINT");
      await listening.ended;
    });
    await expect.poll(() => listenerOf("retried")).toBeDefined();

    expect(await post("retried", bodyOf("real"), stripeHeaders(bodyOf("real")))).toBe(true);

    await expect.poll(() => handler.eventIds()).toEqual(["real", "real"]);
  });

  test("a new filter stays within the source, unless it names another or --any-principal is given", async () => {
    await output("sources create kept --provider stripe");
    await output("subscriptions create kept --pull --source kept");
    const update = async (...args: readonly string[]): Promise<string> =>
      (await json<{ filter: string }>("subscriptions update kept", ...args)).filter;

    expect(await update("--filter", "id = a OR id = b")).toBe(
      'principal = "sources/kept" AND (id = a OR id = b)',
    );
    expect((await weir("subscriptions update kept --filter=")).stderr).toContain("--any-principal");
    expect(await update("--lease", "1m")).toBe('principal = "sources/kept"');
    expect(await weir("subscriptions update kept --filter", "id = a) OR (id = b")).toMatchObject({ code: 2 });
    expect(await update("--filter", "principal = sources/other")).toBe("principal = sources/other");
    expect(await update("--filter", "id = a", "--any-principal")).toBe("id = a");
  });
});

test("the guide's handler gets a replayed event that arrived before it ran, and not the provider's resend", async () => {
  await output("sources create payments --provider stripe --secret-env PROVIDER_SECRET");
  const send = (id: string): Promise<boolean> => post("payments", bodyOf(id), stripeHeaders(bodyOf(id)));
  expect(await send("evt_1")).toBe(true);
  await expect.poll(async () => (await weir("get /sources/payments evt_1")).code).toBe(0);

  const port = String(await freePort());
  const { text } = blocksOf("docs/receiving-webhooks.md").find(({ language }) => language === "js")!;
  const handler = spawn(process.execPath, ["--input-type=module", "--eval", text.replace("3000", port)], {
    cwd: ROOT,
    env: { STRIPE_WEBHOOK_SECRET: PROVIDER_SECRET },
    stdio: ["ignore", "pipe", "inherit"],
  });
  onTestFinished(() => void handler.kill());
  let printed = "";
  await once(
    handler.stdout.on("data", (chunk: Buffer) => (printed += String(chunk))),
    "data",
  );
  await output(
    `subscriptions create billing --source payments --webhook http://127.0.0.1:${port}/ --secret-env PROVIDER_SECRET`,
  );

  expect(await send("evt_1")).toBe(true);
  await expect.poll(() => output("where /sources/payments evt_1")).toMatch(/duplicate/i);
  expect(await output("where /sources/payments evt_1 --subscription billing")).toContain(
    "Use a recovery instead.",
  );
  expect(await output("deliveries list billing --json")).toBe("");
  await output("deliveries recover billing --since now-1h --mode all --yes");
  await expect.poll(() => printed).toBe("listening\nverified evt_1 invoice.paid\n");
});
