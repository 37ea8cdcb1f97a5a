import { spawn } from "node:child_process";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import * as github from "@octokit/webhooks-methods";
import { describe, expect, onTestFinished, test } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { blocksOf, ROOT } from "../support/markdown.ts";
import { LIBRARIES } from "../support/deliveries/provider-libraries.ts";
import {
  bodyOf,
  HANDLER_SECRET,
  PROVIDER_SECRET,
  stripeHeaders,
  useSources,
} from "../support/cli/sources.ts";
import { describeForwarding } from "./forwarding.suite.ts";

const suite = useSources();
const { weir, output, json, post } = suite;

describe("weir sources", () => {
  test("prints the URL before there is a secret, and accepts requests once it is saved", async () => {
    const url = `${suite.fixture.weir.baseUrl}/v1/inbound/later`;
    const created = await weir("sources create later --provider stripe");
    expect(created.stdout).toContain(url);
    expect(created.stderr).toContain("weir sources rotate-secret later --secret-env");
    expect(created.stdout + created.stderr).not.toContain("whsec_");
    const body = bodyOf("evt_1");
    expect(await post("later", body, stripeHeaders(body))).toBe(false);
    await expect.poll(() => output("sources get later")).toMatch(/^Rejected +1 SIGNATURE_MISMATCH$/m);
    expect(await output("sources rejections later")).toContain("no secret yet");

    const rotate = "sources rotate-secret later --secret-env";
    expect(await output(`${rotate} PROVIDER_SECRET --overlap 0`)).not.toContain("Old secret");
    await expect.poll(() => post("later", body, stripeHeaders(body))).toBe(true);
    await expect.poll(() => output("sources")).toMatch(/^later +stripe +1 +\d+ +\d{4}-\S+ +http/m);
    expect(await output(rotate, "HANDLER_SECRET")).toMatch(/^Old secret +valid until \d{4}-/m);

    expect(await weir("sources delete later")).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/Accepted requests: 1\. Last accepted: \d{4}-/),
    });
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
    const replaced = await weir(
      "sources update erp --provider custom --signature-header X-New --tenant= --json",
    );
    expect(replaced.stderr).toMatch(/cleared .*: scheme\.hash\.$/m);
    expect(JSON.parse(replaced.stdout)).toMatchObject({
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

describe("--source", () => {
  describeForwarding(suite, {
    stripe: {
      provider: "stripe",
      sign: (_, body) => stripeHeaders(body),
      verify: (body, headers) => LIBRARIES.stripe(HANDLER_SECRET, headers, body),
    },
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

test("a handler gets a CloudEvent as it came, with what the source keeps since the subscription was made", async () => {
  await using handler = await startReceiver();
  await output("sources create faithful --provider github --secret-env PROVIDER_SECRET");
  await output(
    `subscriptions create faithful --source faithful --secret-env HANDLER_SECRET --header X-Own=own --webhook ${handler.url}?own=own`,
  );
  const updated = await output(
    "sources update faithful --kept-headers X-Shop,X-Own --kept-query-parameters shop,own",
  );
  expect(updated).toMatch(/^Kept headers +X-Shop, X-Own$/m);

  const body = '{"specversion": "1.0",  "id": "1", "source": "/shop", "type": "paid"}';
  const kept = { "content-type": "application/cloudevents+json", "x-shop": "50%" };
  const signature = await github.sign(PROVIDER_SECRET, body);
  const headers = { ...kept, "x-own": "theirs", "x-other": "1", "x-hub-signature-256": signature };
  expect(await post("faithful?own=theirs&shop=a%20b&other=1", body, headers)).toBe(true);

  await expect.poll(() => handler.requests.length).toBe(1);
  const [received] = handler.requests;
  expect([received!.path.split("?")[1], String(received!.body)]).toEqual(["own=own&shop=a%20b", body]);
  expect(received!.headers).not.toHaveProperty("x-other");
  expect(received!.headers).toMatchObject({
    ...kept,
    "x-own": "own",
    "user-agent": expect.stringMatching(/^GitHub-Hookshot\//),
    "x-hub-signature": `sha1=${createHmac("sha1", HANDLER_SECRET).update(body).digest("hex")}`,
  });
});

test("the guide's handler gets a replayed event that arrived before it ran, and not the provider's resend", async () => {
  await output("sources create payments --provider stripe --secret-env PROVIDER_SECRET");
  const send = (id: string): Promise<boolean> => post("payments", bodyOf(id), stripeHeaders(bodyOf(id)));
  expect(await send("evt_1")).toBe(true);
  await expect.poll(async () => (await weir("get /sources/payments evt_1")).code).toBe(0);

  const port = String(await freePort());
  const { text } = blocksOf("docs/guides/receiving-webhooks.md").find(({ language }) => language === "js")!;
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
