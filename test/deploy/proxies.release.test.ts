import { once } from "node:events";
import { globSync } from "node:fs";
import { type IncomingMessage } from "node:http";
import { request } from "node:https";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, setDefaultCACertificates } from "node:tls";
import { toJson } from "@bufbuild/protobuf";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { CloudEventSchema } from "#gen/io/cloudevents/v1/cloudevents_pb.ts";
import { loadConfig } from "#runtime/config.ts";

import { buildConsole } from "../../dev/launcher/console.ts";
import { createWeirClient } from "../../sdk/index.ts";
import { createCertificate } from "../support/certificate.ts";
import { HAS_CHROMIUM, launchChromium } from "../support/chromium.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { findProgram, run } from "../support/programs/find.ts";
import { createProject } from "../support/sdk/installed.ts";
import { type Clients, createClients, PROTOCOLS, rejectionOf } from "../support/server/clients.ts";
import { sketch, toBinaryMode, toMessage } from "../support/server/events.ts";
import { read } from "./files.ts";
import { type ProxyName, startProxy } from "./proxies.ts";

const PROXIES: readonly ProxyName[] = ["nginx", "traefik"];
const isInstalled = [findProgram("-v", ["nginx"]), findProgram("version", ["traefik"])].every(Boolean);

/** Nearly the largest payload of an event. */
const PAYLOAD = "x".repeat(1024 * 1024 - 1024);
/** Longer than the default timeouts of both proxies, which are 60 seconds. */
const IDLE_MS = 65_000;
/** This release uses HTTP/2 without TLS only on request. */
const OLD_BUF = "@bufbuild/buf@1.66.1";

const stack = new AsyncDisposableStack();
const urls = {} as Record<ProxyName | "no proxy", string>;
let fixture: DeliveryFixture;
let token: string;
let certificateFile: string;
/** The folders of the old buf and of the pinned one. */
let bufs: string[];

const findBuf = (root: string): string =>
  dirname(globSync(join(root, `node_modules/@bufbuild/buf-${process.platform}-*/bin/buf`))[0]!);

/** Posts over HTTP/1.1, whatever `fetch` would choose. */
async function post(url: string, { headers, body }: { headers: Record<string, string>; body: string }) {
  const options = { method: "POST", headers: { ...headers, authorization: `Bearer ${token}` } };
  const [response] = (await once(request(url, options).end(body), "response")) as [IncomingMessage];
  return { status: response.statusCode, body: await text(response) };
}

/** Sends events on one StreamEvents call, each when the previous one has a response. Returns the responses' outcomes. */
async function stream({ ingest }: Clients, payloads: readonly string[], pauseMs = 0): Promise<unknown[]> {
  let answered = Promise.withResolvers<void>();
  async function* requests() {
    for (const [index, payload] of payloads.entries()) {
      if (index > 0) await sleep(pauseMs);
      answered = Promise.withResolvers();
      yield { sequence: BigInt(index + 1), event: toMessage(sketch({}, payload)) };
      await answered.promise;
    }
  }
  const outcomes = [];
  for await (const { outcome } of ingest.streamEvents(requests())) {
    if (outcome.case === undefined) continue;
    outcomes.push(outcome.case);
    answered.resolve();
  }
  return outcomes;
}

describe.skipIf(!isInstalled).concurrent("the proxy configurations", { timeout: 180_000 }, () => {
  beforeAll(async () => {
    const project = stack.use(createProject());
    const { certificate, key } = createCertificate();
    certificateFile = join(project.folder, "fullchain.pem");
    project.write("fullchain.pem", certificate);
    project.write("privkey.pem", key);
    setDefaultCACertificates([certificate]);
    await Promise.all([project.install([OLD_BUF]), HAS_CHROMIUM && buildConsole()]);
    bufs = [project.folder, join(import.meta.dirname, "../..")].map(findBuf);
    fixture = stack.use(await startDeliveryFixture());
    token = await fixture.weir.token();
    urls["no proxy"] = fixture.weir.baseUrl;
    for (const name of PROXIES)
      urls[name] = stack.use(await startProxy(name, fixture.weir.baseUrl, project.folder)).url;
  }, INSTALL_MS);
  afterAll(() => stack.disposeAsync());

  test.for(PROXIES)("%s keeps an idle StreamEvents call open for over a minute", async (name) => {
    const clients = createClients(urls[name], token, "gRPC");
    expect(await stream(clients, ["first", "second"], IDLE_MS)).toEqual(["receipt", "receipt"]);
  });

  test.for(PROXIES)("%s holds a long poll until it expires, or until an event arrives", async (name) => {
    const subscription = await fixture.pull();
    const { deliveries } = createClients(urls[name], token);
    const pull = () =>
      deliveries.pullDeliveries(
        { subscription: subscription.name, wait: millis(30_000) },
        { timeoutMs: 60_000 },
      );
    expect((await pull()).deliveries).toEqual([]);
    const [pulled] = await Promise.all([pull(), subscription.publish("awaited")]);
    expect(pulled.deliveries).toHaveLength(1);
  });

  test.for(PROXIES)("%s lets the SDK publish, tail and consume", async (name) => {
    const { name: subscription, source } = await fixture.pull();
    const weir = createWeirClient({ baseUrl: urls[name], token });
    const stop = new AbortController();
    const [tailed, handled]: [string[], string[]] = [[], []];
    await weir.publish({ source, type: "order.placed", id: "1" });
    for await (const { id } of weir.tail({ filter: `source = "${source}"`, last: 1 })) {
      if (tailed.push(id) === 2) break;
      await weir.publish({ source, type: "order.placed", id: "2" });
    }
    await weir.consume(subscription, ({ id }) => void (handled.push(id) === 2 && stop.abort()), {
      signal: stop.signal,
    });
    expect([tailed, handled.toSorted()]).toEqual([
      ["1", "2"],
      ["1", "2"],
    ]);
  });

  test.for(PROXIES)("%s passes the results and errors of gRPC and the other protocols", async (name) => {
    for (const protocol of PROTOCOLS) {
      const { ingest, search } = createClients(urls[name], token, protocol);
      expect((await ingest.createEvent({ event: toMessage(sketch()) })).receipt).toBeDefined();
      expect(await rejectionOf(search.getEvent({ name: "events/a:b" }))).toMatchObject({
        reason: "EVENT_NOT_FOUND",
      });
    }
  });

  test.for([...PROXIES, "no proxy"] as const)(
    "%s: the buf curl commands of the manual and of the CLI work with an old buf and the pinned one",
    async (name) => {
      const env = { WEIR_URL: urls[name], WEIR_TOKEN: token };
      const [definition] = /^call\(\).*/m.exec(read("../docs/operating/buf-curl.md"))!;
      const { stderr } = await runWithEnv(env, ["consumers", "show", fixture.weir.group]);
      const [, printed] = /^npx @bufbuild\/(buf curl .*)/m.exec(stderr)!;
      for (const folder of bufs) {
        const variables = {
          ...env,
          PATH: `${folder}:${process.env["PATH"]}`,
          SSL_CERT_FILE: certificateFile,
        };
        for (const line of [`${definition}; call admin.v1.ConsumerAdmin ListConsumers '{}'`, printed!])
          expect(await run(["sh", "-c"], [line], variables)).toContain(`consumers/${fixture.weir.group}`);
      }
    },
  );

  test.skipIf(!HAS_CHROMIUM).for(PROXIES)("%s streams a tail to a browser", async (name) => {
    await using browser = await launchChromium();
    const page = await browser.newPage({ ignoreHTTPSErrors: true });
    const subscription = await fixture.pull();
    const query = new URLSearchParams({ filter: `source = "${subscription.source}"`, columns: "id" });
    await page.goto(`${urls[name]}/console/events?${String(query)}#token=${token}`);
    await page.getByRole("switch", { name: "Live" }).click();
    await page.getByText("Waiting for events").waitFor();
    for (const id of ["first", "second"]) {
      await subscription.publish(id);
      await page.locator("[data-column=id]").getByText(id).waitFor();
    }
    expect(await page.getByRole("rowgroup").getByRole("row").count()).toBe(2);
  });

  test.for(PROXIES)("%s passes the largest request, and a stream that is larger in all", async (name) => {
    const events = Array.from({ length: 8 }, () => toJson(CloudEventSchema, toMessage(sketch({}, PAYLOAD))));
    const { body } = await post(`${urls[name]}/weir.v1.IngestService/BatchCreateEvents`, {
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ events }).padEnd(loadConfig(["http"], {}).http.readLimitBytes),
    });
    expect(body).toMatch(/("receipt".*){8}/);

    const payloads = Array<string>(17).fill(PAYLOAD);
    expect(await stream(createClients(urls[name], token, "gRPC"), payloads)).toEqual(
      payloads.map(() => "receipt"),
    );
  });

  test.for(PROXIES)("%s passes the longest token, large attributes and misspelt attributes", async (name) => {
    const longest = createClients(urls[name], await fixture.weir.token({ isLongest: true }), "gRPC");
    expect((await longest.ingest.createEvent({ event: toMessage(sketch()) })).receipt).toBeDefined();

    const send = (attributes: Record<string, string>) =>
      post(`${urls[name]}/v1/events`, toBinaryMode(sketch(attributes)));
    const large = Array.from({ length: 30 }, (_, index) => [`large${index}`, "x".repeat(4_096)]);
    expect(await send(Object.fromEntries(large))).toMatchObject({ status: 200 });
    expect(await send({ order_id: "7" })).toEqual({ status: 400, body: expect.stringContaining("order_id") });
  });

  test("nginx answers unusual requests, and a malformed one makes it avoid no server", async () => {
    const statusOf = async (head: string): Promise<string> => {
      const socket = connect({ port: Number(new URL(urls.nginx).port), host: "127.0.0.1" });
      socket.write(`GET /readyz HTTP/1.0\r\n${head}\r\n`);
      return (await text(socket)).split(" ")[1]!;
    };
    expect(await statusOf("")).toBe("200");
    expect(await statusOf("Host: localhost\r\nProxy-Connection: keep-alive\r\n")).toBe("200");
    const tooLarge = Array.from({ length: 50 }, (_, index) => `x-${index}: ${"x".repeat(4_000)}\r\n`).join(
      "",
    );
    for (let count = 0; count < 4; count += 1) await statusOf(`Host: localhost\r\n${tooLarge}`);
    expect(await statusOf("Host: localhost\r\n")).toBe("200");
  });

  test.for(PROXIES)("%s hides the metrics, and tells Weir the public address", async (name) => {
    expect((await fetch(`${urls["no proxy"]}/metrics`)).status).toBe(401);
    for (const path of ["/metrics", "/metrics?a", "//metrics", "/%6detrics"])
      expect([path, (await fetch(urls[name] + path)).status]).toEqual([path, 404]);

    const { tenants } = createClients(urls[name], token);
    const { portalUrl } = await tenants.createTenantToken({ parent: `tenants/${name}` });
    expect(new URL(portalUrl).origin).toBe(urls[name]);
  });
});
