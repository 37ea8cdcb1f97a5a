import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { stringify } from "yaml";

import { startChild, untilReady } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { describeAgain } from "../support/describe-again.ts";
import { record } from "../support/outbox/application.ts";
import { createClients } from "../support/server/clients.ts";
import { startDemo } from "./demo.ts";
import { PANELS, QUERIES } from "./files.ts";
import { DEPLOY, findProgram } from "../support/programs/find.ts";

const installed = findProgram("--version", ["prometheus"]);

// In this tier, .ci/run puts Prometheus 3 on the PATH.
describeAgain("deploy/promtool.slow.test.ts");

interface Sample {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: readonly [time: number, value: string];
}

/** Starts a Prometheus on loopback that scrapes these URLs, by job, with the token, and evaluates the alert rules. */
async function startPrometheus(token: string, jobs: Readonly<Record<string, string>>) {
  await using stack = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), "weir-prometheus-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true }));
  const config = {
    global: { scrape_interval: "2s", evaluation_interval: "2s" },
    rule_files: [join(DEPLOY, "prometheus/alerts.yaml")],
    scrape_configs: Object.entries(jobs).map(([job, url]) => ({
      job_name: job,
      authorization: { credentials: token },
      static_configs: [{ targets: [new URL(url).host] }],
    })),
  };
  writeFileSync(join(folder, "prometheus.yaml"), stringify(config));
  const address = `127.0.0.1:${await freePort()}`;
  const child = await startChild({
    name: "prometheus",
    command: "prometheus",
    args: ["--config.file=prometheus.yaml", "--storage.tsdb.path=data", `--web.listen-address=${address}`],
    cwd: folder,
    logFile: join(folder, "prometheus.log"),
  });
  stack.defer(() => child.stop());
  const isReady = async (): Promise<boolean> => (await fetch(`http://${address}/-/ready`)).ok;
  await untilReady(child, () => isReady().catch(() => false), { timeoutMs: 60_000 });
  const owned = stack.move();
  return {
    async query(query: string): Promise<readonly Sample[]> {
      const response = await fetch(`http://${address}/api/v1/query?query=${encodeURIComponent(query)}`);
      if (!response.ok) throw new Error(`${query}: ${await response.text()}`);
      return ((await response.json()) as { data: { result: Sample[] } }).data.result;
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

test.skipIf(installed === undefined)(
  "every query of the dashboard returns data, and only real problems raise alerts and turn the top row red",
  async () => {
    await using demo = await startDemo();
    // Dead letters are counted at startup and then once a minute, so a second worker reports them sooner.
    const port = await freePort();
    await demo.weir.startWorker({ WEIR_WORKER_ROLES: "maintain", WEIR_WORKERS_PORT: String(port) });
    await using prometheus = await startPrometheus(await demo.weir.token(), {
      server: demo.weir.baseUrl,
      workers: demo.workersUrl,
      maintain: `http://127.0.0.1:${port}`,
    });
    expect(QUERIES.length).toBeGreaterThan(30);
    expect(QUERIES.filter((query) => /vector\(|absent\(/.test(query))).toEqual([]);

    let round = 0;
    // Rates and quantiles need traffic between two scrapes.
    async function emptyAfterTraffic(): Promise<string[]> {
      await record(demo.shop.app, { id: `outbox-${round++}` });
      expect(await demo.shell("weir generate --count 20 --rate 20 && weir search")).toMatchObject({
        code: 0,
      });
      const empty = [];
      for (const query of QUERIES) {
        const samples = await prometheus.query(query.replaceAll("$__rate_interval", "2m"));
        if (!samples.some(({ value }) => Number.isFinite(Number(value[1])))) empty.push(query);
      }
      return empty;
    }
    await expect.poll(emptyAfterTraffic, { timeout: 90_000, interval: 1_000 }).toEqual([]);

    // ALERTS includes those that are waiting for their `for` period to pass.
    const alerts = async () => (await prometheus.query("ALERTS")).map(({ metric }) => metric["alertname"]!);
    await expect
      .poll(async () => (await alerts()).toSorted(), { timeout: 90_000, interval: 1_000 })
      .toEqual(["WeirDeadLetters", "WeirOutboxPoisoned"]);

    async function redPanels(): Promise<string[]> {
      const red = [];
      for (const { title, targets, fieldConfig } of PANELS.filter(({ gridPos }) => gridPos.y === 0)) {
        const limit = fieldConfig!.defaults.thresholds!.steps.find(({ color }) => color === "red")?.value;
        if (limit !== undefined && (await prometheus.query(`${targets![0]!.expr} >= ${limit}`)).length > 0)
          red.push(title);
      }
      return red;
    }
    expect(await redPanels()).toEqual(["Dead letters"]);

    const { deliveries } = createClients(demo.weir.baseUrl, await demo.weir.token());
    const setUp = `weir subscriptions create billing --pull --filter 'source = "/billing"' &&
      weir publish --source /billing --type invoice.created --wait`;
    expect(await demo.shell(setUp)).toMatchObject({ code: 0 });
    const subscription = "subscriptions/billing";
    const [first] = (await deliveries.pullDeliveries({ subscription })).deliveries;
    await deliveries.rejectDeliveries({ subscription, ackIds: [first!.ackId] });
    await expect
      .poll(redPanels, { timeout: 90_000, interval: 1_000 })
      .toEqual(["Dead letters", "Failed deliveries"]);
  },
  240_000,
);
