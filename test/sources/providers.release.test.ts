import { createHmac, generateKeyPairSync, hash } from "node:crypto";
import { tmpdir } from "node:os";
import { describe, expect, onTestFinished, test } from "vitest";

import { runWithEnv, startCommand } from "../support/cli/command.ts";
import { useSources } from "../support/cli/sources.ts";
import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { offer } from "../support/programs/toolchains.ts";
import { rejectionsOf } from "../support/server/inbound.ts";
import { installLibraries, type Library, publicKeyOf, type Request } from "./libraries.ts";

// Both ends of the providers whose libraries the root package does not have.

const PUBLIC_URL = "https://hooks.example.com/weir";
const installed = await offer("the providers' libraries", installLibraries);
const suite = useSources({ WEIR_PUBLIC_URL: PUBLIC_URL });

/** Signs as the provider documents. */
function withoutLibrary(headersOf: (secret: string, request: Request) => Request["headers"]): Library {
  return {
    sign: headersOf,
    accepts: (secret, request) =>
      Object.entries(headersOf(secret, request)).every(([name, value]) => request.headers[name] === value),
  };
}

const hexHmac = (secret: string, text: string): string =>
  createHmac("sha256", secret).update(text).digest("hex");

// GitLab has no library, and those of Meta and Zoom have no permissive licence.
const OTHERS = {
  gitlab: withoutLibrary((secret) => ({ "x-gitlab-token": secret })),
  meta: withoutLibrary((secret, { body }) => ({ "x-hub-signature-256": `sha256=${hexHmac(secret, body)}` })),
  zoom: withoutLibrary((secret, { body, headers }) => {
    const at = headers["x-zm-request-timestamp"] ?? String(Math.floor(Date.now() / 1_000));
    return { "x-zm-request-timestamp": at, "x-zm-signature": `v0=${hexHmac(secret, `v0:${at}:${body}`)}` };
  }),
};
const libraries = "peer" in installed ? { ...installed.peer, ...OTHERS } : undefined!;

const FORM_TYPE = { "content-type": "application/x-www-form-urlencoded" };
const JSON_BODY = '{\n "id": "e1", "event_id": "e1", "big": 12345678901234567890, "text": "grün"\n}\n';
const ARRAY = `[${JSON_BODY},\r\n{"event": "open"}]\r\n`;
const linearBody = (webhookTimestamp: number): string => JSON.stringify({ type: "Issue", webhookTimestamp });

interface Case {
  readonly provider: keyof typeof libraries;
  readonly body: () => string;
  readonly query?: string;
  /** The handler gets them too. */
  readonly headers?: Request["headers"];
}

const CASES: Readonly<Record<string, Case>> = {
  "twilio-form": {
    provider: "twilio",
    body: () => "To=%2B1555&Body=gr%C3%BCn+%26+blau&MessageSid=SM1",
    query: "step=2&to=a%40b",
    headers: { ...FORM_TYPE, "i-twilio-idempotency-token": "t1" },
  },
  "twilio-json": {
    provider: "twilio",
    body: () => JSON_BODY,
    query: `bodySHA256=${hash("sha256", JSON_BODY)}`,
  },
  sendgrid: { provider: "sendgrid", body: () => ARRAY },
  hubspot: { provider: "hubspot", body: () => ARRAY, query: "portal=7" },
  linear: {
    provider: "linear",
    body: () => linearBody(Date.now()),
    headers: { "linear-delivery": "d1", "linear-event": "Issue" },
  },
  workos: { provider: "workos", body: () => JSON_BODY },
  square: { provider: "square", body: () => JSON_BODY, headers: { "square-environment": "Sandbox" } },
  meta: { provider: "meta", body: () => JSON_BODY },
  zoom: { provider: "zoom", body: () => '{"event":"meeting.started"}', headers: { "x-zm-request-id": "r1" } },
  gitlab: {
    provider: "gitlab",
    body: () => JSON_BODY,
    headers: { "idempotency-key": "k1", "x-gitlab-event": "Push Hook" },
  },
};

function newPrivateKey(): string {
  return generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey.export({
    format: "pem",
    type: "sec1",
  }) as string;
}

async function accepts(library: Library, secret: string, request: Request): Promise<boolean> {
  try {
    return await library.accepts(secret, request);
  } catch {
    return false;
  }
}

/** Posts a request for the public URL, as a proxy would. */
function post({ url, body, headers }: Request): Promise<boolean> {
  return suite.post(url.split("/v1/inbound/")[1]!, body, headers);
}

async function signed(library: Library, secret: string, request: Request): Promise<Request> {
  return { ...request, headers: { ...request.headers, ...(await library.sign(secret, request)) } };
}

function requestTo({ url, requests: [first] }: Receiver): Request {
  const { path, headers, body } = first!;
  return { url: new URL(url).origin + path, headers: headers as Request["headers"], body: String(body) };
}

describe.skipIf("missing" in installed)("with the provider's library", () => {
  test.each(Object.entries(CASES))(
    "%s is received, and its handler accepts what a subscription and weir listen forward",
    async (id, { provider, body, query, headers = {} }) => {
      const library = libraries[provider];
      const hasPair = provider === "sendgrid";
      const [ofProvider, ofHandler] = hasPair
        ? [newPrivateKey(), newPrivateKey()]
        : ["provider's", "handler's"];
      const env = {
        ...suite.env,
        SOURCE: hasPair ? publicKeyOf(ofProvider) : ofProvider,
        HANDLER: ofHandler,
      };
      await using remote = await startReceiver();
      await using local = await startReceiver();
      const source = `--source ${id} --secret-env HANDLER`;
      for (const words of [
        `sources create ${id} --provider ${provider}`,
        `sources rotate-secret ${id} --secret-env SOURCE --overlap 0`,
        `subscriptions create ${id} ${source} --webhook ${remote.url}?own=1`,
      ])
        expect(await runWithEnv(env, words.split(" "))).toMatchObject({ code: 0 });
      const listening = startCommand(`listen ${source} --forward-to ${local.url}?own=1`.split(" "), {
        cwd: tmpdir(),
        env,
      });
      onTestFinished(async () => {
        listening.kill("SIGINT");
        await listening.ended;
      });
      await expect.poll(() => suite.listenerOf(id), { timeout: 30_000 }).toBeDefined();

      const unsigned = {
        url: `${PUBLIC_URL}/v1/inbound/${id}${query ? `?${query}` : ""}`,
        headers,
        body: body(),
      };
      const sent = await signed(library, ofProvider, unsigned);
      expect(await accepts(library, ofProvider, sent)).toBe(true);
      expect([await post(await signed(library, ofHandler, unsigned)), await post(sent)]).toEqual([
        false,
        true,
      ]);

      await expect.poll(() => [remote.requests.length, local.requests.length]).toEqual([1, 1]);
      for (const receiver of [remote, local]) {
        const request = requestTo(receiver);
        const url = `${receiver.url}?own=1${query ? `&${query}` : ""}`;
        expect(request).toMatchObject({ url, headers, body: sent.body });
        expect(await accepts(library, ofHandler, request)).toBe(true);
        expect(await accepts(library, ofProvider, request)).toBe(false);
      }
    },
    60_000,
  );

  test("Twilio is answered with empty TwiML", async () => {
    await suite.output("sources create twiml --provider twilio --secret-env PROVIDER_SECRET");
    const request = { url: `${PUBLIC_URL}/v1/inbound/twiml`, headers: FORM_TYPE, body: "Body=hi" };
    const { headers, body } = await signed(libraries.twilio, suite.env["PROVIDER_SECRET"]!, request);
    const response = await fetch(`${suite.fixture.weir.baseUrl}/v1/inbound/twiml`, {
      method: "POST",
      headers,
      body,
    });
    expect([response.headers.get("content-type"), await response.text()]).toEqual([
      "text/xml",
      '<?xml version="1.0" encoding="UTF-8"?><Response/>',
    ]);
  });

  test("Linear's retry is received, although its library rejects it after a minute", async () => {
    await suite.output("sources create late --provider linear --secret-env PROVIDER_SECRET");
    const secret = suite.env["PROVIDER_SECRET"]!;
    const request = {
      url: `${PUBLIC_URL}/v1/inbound/late`,
      headers: {},
      body: linearBody(Date.now() - 61_000),
    };
    const sent = await signed(libraries.linear, secret, request);
    expect([await post(sent), await accepts(libraries.linear, secret, sent)]).toEqual([true, false]);
  });

  test("a signature for the request's own Host or X-Forwarded-Host is rejected, with the URL that Weir assumed", async () => {
    await suite.output("sources create host --provider square --secret-env PROVIDER_SECRET");
    const headers = { "x-forwarded-proto": "https", "x-forwarded-host": "other.example.com" };
    for (const origin of [suite.fixture.weir.baseUrl, "https://other.example.com"]) {
      const request = { url: `${origin}/v1/inbound/host`, headers, body: JSON_BODY };
      expect(await post(await signed(libraries.square, suite.env["PROVIDER_SECRET"]!, request))).toBe(false);
    }
    const likelyCause = expect.stringContaining(`Weir assumed ${PUBLIC_URL}/v1/inbound/host,`);
    expect(await rejectionsOf(suite.fixture.clients, "host", 2)).toMatchObject([
      { likelyCause },
      { likelyCause },
    ]);
  });

  test("Twilio's equal forms are distinct events, unless they have the same token", async () => {
    await using handler = await startReceiver();
    await suite.output("sources create keys --provider twilio --secret-env PROVIDER_SECRET");
    await suite.output(
      `subscriptions create keys --source keys --secret-env HANDLER_SECRET --webhook ${handler.url}`,
    );
    for (const token of ["a", "a", undefined, undefined, "b"]) {
      const headers = { ...FORM_TYPE, ...(token && { "i-twilio-idempotency-token": token }) };
      const request = { url: `${PUBLIC_URL}/v1/inbound/keys`, headers, body: "CallSid=CA1&Digits=1" };
      expect(await post(await signed(libraries.twilio, suite.env["PROVIDER_SECRET"]!, request))).toBe(true);
    }
    await expect
      .poll(() => handler.eventIds().toSorted((a, b) => a.length - b.length || a.localeCompare(b)))
      .toEqual(["a", "b", expect.any(String), expect.any(String)]);
  });
});

test("a custom scheme's URL, method, header and milliseconds are verified, and signed anew for the handler", async () => {
  const signatureOf = (secret: string, { url, headers, body }: Request, time: string): string =>
    hexHmac(suite.env[secret]!, `POST|${url}|${headers["x-shop"]}|${time}|${body}`);
  await using handler = await startReceiver();
  await suite.output(
    "sources create custom --provider custom --id-from-body-hash --secret-env PROVIDER_SECRET --signature-header X-Sig " +
      "--signature-value t=${timestamp_ms},v1=${signature} --signed-text ${method}|${url}|${header.X-Shop}|${timestamp_ms}|${body}",
  );
  await suite.output(
    `subscriptions create custom --source custom --secret-env HANDLER_SECRET --webhook ${handler.url}`,
  );
  const request = { url: `${PUBLIC_URL}/v1/inbound/custom?a=1`, headers: { "x-shop": "7" }, body: JSON_BODY };
  const now = String(Date.now());
  const value = `t=${now},v1=00,v1=${signatureOf("PROVIDER_SECRET", request, now)}`;
  expect(await post({ ...request, headers: { ...request.headers, "x-sig": value } })).toBe(true);

  await expect.poll(() => handler.requests.length).toBe(1);
  const forwarded = requestTo(handler);
  const [, time, signature] = /^t=(\d{13}),v1=(\w+)$/.exec(forwarded.headers["x-sig"]!)!;
  expect(forwarded).toMatchObject({ url: `${handler.url}?a=1`, headers: request.headers });
  expect(signature).toBe(signatureOf("HANDLER_SECRET", forwarded, time!));
});
