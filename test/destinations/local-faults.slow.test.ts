import { execFileSync, spawnSync } from "node:child_process";
import { expect, test } from "vitest";

import { describeLocalFault } from "#destinations/local-faults.ts";
import { CircuitState } from "#gen/weir/v1/subscription_pb.ts";

import { createWeirAdminClient } from "../../sdk/admin.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { logOf } from "../support/weir.ts";

const FAULT = "Weir has run out of file descriptors (EMFILE).";
const moduleOf = (path: string): string => JSON.stringify(import.meta.resolve(`#destinations/${path}.ts`));

test("every kind of request reports a lack of file descriptors as a local fault", async () => {
  await using receiver = await startReceiver(() => 200);
  const program = `
    import { Resolver } from "node:dns/promises";
    import { openSync, writeSync } from "node:fs";
    import { createHttpClient } from ${moduleOf("http-client")};
    import { createDnsResolver } from ${moduleOf("resolvers")};
    import { createEndpoint } from ${moduleOf("sqs/endpoint")};
    import { withOAuth } from ${moduleOf("webhook/oauth")};
    const url = ${JSON.stringify(receiver.url)};
    const dns = new Resolver();
    dns.setServers([new URL(url).host]);
    const client = (owner, more) => createHttpClient({ policy: { owner, checkUrl() {}, checkAddress() {} }, ...more });
    const timeoutMs = 20000;
    const post = (host = "127.0.0.1") => ({ method: "POST", url: url.replace("127.0.0.1", host), headers: [], timeoutMs });
    const queue = { destination: { url, region: "eu-west-1", accessKeyId: "id", timeoutMs }, secrets: {} };
    const event = { id: "1", source: "/shop", type: "placed", extensions: new Map() };
    const requests = {
      address: () => client("operator").request(post()),
      systemResolver: () => client("operator").request(post("localhost")),
      dns: () => client("tenant", { resolver: createDnsResolver(dns) }).request(post("hook.test")),
      severalAddresses: () => client("tenant").request(post("localhost")),
      proxy: () => client("operator", { proxyUrl: url }).request(post()),
      proxyByName: () => client("tenant", { proxyUrl: post("localhost").url }).request(post()),
      oauth: () => withOAuth(client("operator"), { tokenUrl: url, userAgent: "Weir", timeoutMs })(post()),
      sqs: () => createEndpoint(queue, { client: client("operator") }, { delaysMs: [], statuses: [] })("1", { event }),
    };
    try { for (let n = 0; n < 256; n += 1) openSync("/dev/null"); } catch {}
    for (const [name, send] of Object.entries(requests)) writeSync(1, name + ": " + (await send().result).localFault + "\\n");`;
  const script = `ulimit -n 256; exec "$0" --input-type=module --eval "$1"`;
  const lines = execFileSync("sh", ["-c", script, process.execPath, program], { encoding: "utf8" })
    .trim()
    .split("\n");
  expect(lines).toEqual(Array.from({ length: 8 }, () => expect.stringContaining(FAULT) as unknown));
});

test("a lack of local ports is a local fault, but a lack of IPv6 is not", () => {
  const errorFor = (address: string): Error => Object.assign(new Error(), { code: "EADDRNOTAVAIL", address });
  expect(describeLocalFault(errorFor("192.0.2.1"))).toContain("local ports");
  expect(describeLocalFault(errorFor("2001:db8::1"))).toBeUndefined();
});

test.skipIf(spawnSync("prlimit", ["--version"]).status !== 0)(
  "a worker without file descriptors reports it, uses no attempt, opens no circuit and keeps the order",
  async () => {
    await using fixture = await startDeliveryFixture({ workers: false });
    const worker = await fixture.weir.startWorker();
    const limitFiles = (count: number): void =>
      void execFileSync("prlimit", [`--pid=${worker.pid}`, `--nofile=${count}:`]);
    // Each request needs a new connection.
    await using receiver = await startReceiver(
      (_, response) => void response.writeHead(200, { connection: "close" }).end(),
    );
    const hook = await fixture.webhook({ url: receiver.url }, { ordered: true });
    await hook.publish("first");
    await hook.until("first", "DELIVERED");

    limitFiles(3);
    const events = Array.from({ length: 20 }, (_, n) => ({ id: String(n), partitionkey: String(n % 10) }));
    await hook.publish(...events);
    const { status } = createWeirAdminClient({
      baseUrl: fixture.weir.baseUrl,
      token: await fixture.weir.token(),
    });
    const faults = async (): Promise<string> =>
      (await status.getStatus({})).findings.map(({ lastError }) => lastError).join("\n");
    await expect.poll(faults, { timeout: 40_000, interval: 500 }).toContain(FAULT);
    const { subscription } = await fixture.clients.subscriptions.getSubscription({ name: hook.name });
    expect(subscription!.health).toMatchObject({ circuit: CircuitState.CLOSED, backlog: 20n, lastError: "" });

    limitFiles(1_024);
    for (const { id } of events)
      expect(await hook.until(id, "DELIVERED")).toMatchObject({ attemptCount: 1, attempts: [{}] });
    const sent = receiver.eventIds();
    for (let n = 0; n < 10; n += 1)
      expect(sent.indexOf(String(n))).toBeLessThan(sent.indexOf(String(n + 10)));
    expect(logOf(worker).filter(({ reason }) => reason === FAULT)).toHaveLength(1);
  },
  90_000,
);
