import { spawn } from "node:child_process";
import crypto, { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";

import { goSample } from "#core/signatures/samples/go.ts";
import { nodeSample } from "#core/signatures/samples/node.ts";
import { type Received } from "#core/signatures/samples/plan.ts";
import { pythonSample } from "#core/signatures/samples/python.ts";
import { formatOf, type Scheme, toSchemeMessage } from "#core/signatures/scheme.ts";
import { createSigner, signHeaders } from "#core/signatures/signer.ts";
import { WEBHOOK_FORMATS } from "#core/subscriptions/subscription.ts";
import { type SignatureScheme } from "#gen/weir/v1/signature_pb.ts";
import { Signature, type Webhook, type WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";

import { freePort } from "../../dev/process/ports.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { installPython, need, offer, run } from "../support/programs/toolchains.ts";
import { INSTALL_MS } from "../support/install-limit.ts";

// Runs the portal's sample code as it is, against requests that Weir signs.

const TYPE = "com.acme.invoice.sent";
const OTHER_SECRET = "whsec_b3RoZXIgc2VjcmV0";

interface Case {
  readonly format: Received["format"];
  /** Without one, the standard signature is verified. */
  readonly scheme?: Scheme;
  readonly ownSecret?: string;
  readonly isEd25519?: true;
}

const CASES: Readonly<Record<string, Case>> = {
  "Standard Webhooks": { format: "json" },
  Ed25519: { format: "structured", isEd25519: true },
  Svix: { format: "binary", scheme: { provider: "svix" }, ownSecret: "whsec_b2xkIHNlY3JldA" },
  Stripe: { format: "template", scheme: { provider: "stripe" } },
  GitHub: { format: "binary", scheme: { provider: "github" }, ownSecret: "grün und blau" },
  Slack: { format: "thin", scheme: { provider: "slack" } },
  "a custom HMAC with special characters": {
    format: "json",
    scheme: {
      provider: "custom",
      header: "X-Signature",
      value: '("${signature}")\\1${timestamp}2$',
      signedText: '"é\\\n\ufeff${body}`${timestamp}',
      hash: "sha512",
      encoding: "base64",
    },
  },
  "a custom HMAC with a list of signatures": {
    format: "json",
    scheme: {
      provider: "custom",
      header: "X-Signature",
      value: "t=${timestamp},v1=${signature},...",
      signedText: "${timestamp}.${body}",
    },
  },
  "a custom HMAC whose timestamp is not signed": {
    format: "binary",
    scheme: { provider: "custom", header: "X-Signature", value: "${timestamp} ${signature}", hash: "sha1" },
  },
};

const PRINTED: Readonly<Record<Received["format"], RegExp>> = {
  structured: /verified com\.acme\.invoice\.sent \{ ?\W?total\W+120 ?\}/,
  json: /verified com\.acme\.invoice\.sent \{ ?\W?total\W+120 ?\}/,
  binary: /verified com\.acme\.invoice\.sent \{ ?\W?total\W+120 ?\}/,
  thin: /verified com\.acme\.invoice\.sent \w/,
  template: /verified \{ ?\W?sum\W+120 ?\}/,
};

const python = await offer("Flask", () =>
  installPython(join(import.meta.dirname, "samples/requirements.txt")),
);
const go = await offer("Go", () => need("go", ["version"], "Go"));

/** Each returns the command that runs its sample. */
const LANGUAGES = {
  "Node.js": {
    offered: { peer: undefined },
    prepare: (received: Received) => [
      process.execPath,
      "--input-type=module",
      "--eval",
      nodeSample(received),
    ],
  },
  Python: {
    offered: python,
    prepare: (received: Received, folder: string, port: number) => {
      writeFileSync(join(folder, "receiver.py"), pythonSample(received));
      return [
        "python3",
        "-u",
        "-m",
        "flask",
        "--app",
        join(folder, "receiver.py"),
        "run",
        "--port",
        String(port),
      ];
    },
  },
  Go: {
    offered: go,
    prepare: async (received: Received, cwd: string) => {
      writeFileSync(join(cwd, "main.go"), goSample(received));
      expect(await run("go", ["build", "-o", "receiver", "main.go"], { cwd })).toMatchObject({
        code: 0,
        output: "",
      });
      return [join(cwd, "receiver")];
    },
  },
};

/** Whether CI runs a case in a language. Each start of Flask, and each build with Go, takes seconds. */
const isInCi = (language: string, name: string): boolean =>
  language === "Node.js" || (language === "Python" && name === "Standard Webhooks");

/** Declares one tier's part of the cases in each language. */
export function describeSamples(tier: "slow" | "release"): void {
  let fixture: DeliveryFixture;
  beforeAll(async () => {
    fixture = await startDeliveryFixture({ workers: false });
    await fixture.clients.eventTypes.updateEventType({
      eventType: { name: `eventTypes/${TYPE}`, example: '{"total":120}' },
    });
  }, 60_000);
  afterAll(() => fixture[Symbol.asyncDispose]());

  for (const [language, { offered, prepare }] of Object.entries(LANGUAGES)) {
    const cases = Object.entries(CASES).filter(([name]) => isInCi(language, name) === (tier === "slow"));
    if (cases.length === 0) continue;
    describe.skipIf("missing" in offered)(`the sample in ${language}`, () => {
      test.each(cases)(
        "verifies %s, also during a rotation, and rejects other requests",
        async (_, { format, scheme, ownSecret = "", isEd25519 = false }) => {
          const { subscriptions } = fixture.clients;
          const port = await freePort();
          const url = `http://127.0.0.1:${port}/webhooks`;
          const { name, secret: signingSecret } = await fixture.webhook({
            url,
            format: (WEBHOOK_FORMATS.indexOf(format) + 1) as WebhookFormat,
            template: format === "template" ? '{"sum": "${data.total}"}' : "",
            signature: isEd25519 ? Signature.ED25519 : Signature.HMAC,
            ...(scheme && {
              extraSignature: { scheme: toSchemeMessage(scheme) as SignatureScheme, secret: ownSecret },
            }),
          });
          const { publicKey } = (await subscriptions.getSubscription({ name })).subscription!.destination
            .value as Webhook;
          const secret = ownSecret || signingSecret;
          const signature = formatOf(scheme ?? { provider: "standard" });

          const folder = mkdtempSync(join(tmpdir(), "weir-sample-"));
          onTestFinished(() => rmSync(folder, { recursive: true }));
          const [program, ...args] = await prepare({ signature, isEd25519, format }, folder, port);
          const env = {
            PORT: String(port),
            WEBHOOK_SECRET: secret,
            WEBHOOK_PUBLIC_KEY: publicKey,
            NO_COLOR: "1",
          };
          const receiver = spawn(program!, args, {
            cwd: import.meta.dirname,
            env: { ...process.env, ...("peer" in python && python.peer), ...env },
          });
          onTestFinished(() => void receiver.kill());
          let printed = "";
          for (const stream of [receiver.stdout, receiver.stderr])
            stream.on("data", (chunk) => (printed += chunk));

          const post = async (headers: [string, string][], body: Buffer<ArrayBuffer>) =>
            (await fetch(url, { method: "POST", headers, body })).status;
          const body = Buffer.from('{"type":"a","id":"b"}');
          await expect.poll(() => post([], body).catch(() => printed), { timeout: 60_000 }).toBe(401);

          const send = async () =>
            (await subscriptions.testSubscription({ name, eventType: TYPE })).attempt?.httpStatus;
          expect(await send()).toBe(204);
          await expect.poll(() => printed).toMatch(PRINTED[format]);

          const signedAt = (secondsAgo: number): [string, string][] => [
            ...signHeaders(signature, [createSigner(signature, secret || OTHER_SECRET, crypto)], {
              method: "POST",
              url,
              header: () => undefined,
              id: "msg_1",
              timestamp: String(Math.floor(Date.now() / 1_000) - secondsAgo),
              body,
            }),
            ["content-type", "application/json"],
            ["ce-type", "a"],
          ];
          // A receiver with a public key accepts no HMAC.
          const ifSigned = isEd25519 ? 401 : 204;
          expect(await post(signedAt(0), body)).toBe(ifSigned);
          expect(await post(signedAt(0), Buffer.from("{}"))).toBe(401);
          expect(await post(signedAt(3_600), body)).toBe(
            signature.signedText.includes("${timestamp}") ? 401 : ifSigned,
          );

          const rotate = (overlapMs: number) => {
            const extraSecret = ownSecret && `whsec_${randomBytes(24).toString("base64")}`;
            return subscriptions.rotateSecret({ name, extraSecret, overlap: millis(overlapMs) });
          };
          await rotate(3_600_000);
          expect(await send()).toBe(204);
          await rotate(0);
          expect(await send()).toBe(401);
        },
        INSTALL_MS,
      );
    });
  }
}
