import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";

import { cloudEvent, createWeirClient, Stage, type WeirClient } from "../../sdk/index.ts";
import { cpuSince, install, type Installation } from "../support/installation.ts";
import { positive } from "../support/options.ts";
import { describeLoad, listRounded, printRow } from "../support/report.ts";
import { currentVersion } from "../support/versions.ts";

// `npm run bench -- verify`: runs `weir deliveries verify` over orders of which one in 1,000 has no invoice. The baseline is
// `weir export` of the same events, with which a script of one's own would have to begin.

const TARGET_PER_SECOND = 100_000 / 120;
const WEIR = join(import.meta.dirname, "../../cli/weir.mjs");
const BATCH = 125;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { deliveries: { type: "string", default: "100000" } },
  });
  const count = positive(values, "deliveries");
  process.stdout.write(`Load ${describeLoad()}; Node.js ${process.version}\n\n`);
  await using weir = await install(await currentVersion(), undefined);
  await handleOrders(
    createWeirClient({ baseUrl: `http://127.0.0.1:${weir.port}`, token: weir.token }),
    count,
  );
  await weir.query("vacuum analyze");

  const exported = await time(weir, ["export"]);
  if (exported.code !== 0) throw new Error("The export failed.");
  const before = weir.cpuSeconds();
  const flags = ["--expect", "type = invoice.created", "--until", "now", "--json"];
  const { seconds, lastLine } = await time(weir, ["deliveries", "verify", "billing", ...flags]);
  const { verified, missing } = (JSON.parse(lastLine) as { summary: Record<"verified" | "missing", number> })
    .summary;
  const isRight = missing === Math.ceil(count / 1_000) && verified + missing === count;
  printRow({
    what: `verifying ${count.toLocaleString("en")} deliveries`,
    measured: `${seconds.toFixed(1)} s: ${listRounded({ verified, missing })}`,
    baseline: `${exported.seconds.toFixed(1)} s: exporting the orders and invoices`,
    ratio: `${(seconds / exported.seconds).toFixed(2)}× the time`,
    target: "100,000 in two minutes",
    isMet: isRight && count / seconds >= TARGET_PER_SECOND,
    notes: [`CPU seconds: ${listRounded(cpuSince(weir, before))}`],
  });
}

/** Publishes the orders and their invoices, and acknowledges every order. */
async function handleOrders(client: WeirClient, count: number): Promise<void> {
  const subscription = "subscriptions/billing";
  await client.subscriptions.createSubscription({
    subscriptionId: "billing",
    subscription: { filter: "type = order.placed", destination: { case: "pull", value: {} } },
  });
  for (let at = 0; at < count; at += BATCH) {
    const ids = Array.from({ length: Math.min(BATCH, count - at) }, () => randomUUID());
    const events = ids.flatMap((id, index) => {
      const shared = { time: new Date(), data: { cents: at + index } };
      const order = cloudEvent({ ...shared, id, source: "/shop", type: "order.placed" });
      if ((at + index) % 1_000 === 0) return [order];
      const extensions = { causationid: id, weircausationsource: "/shop" };
      return [
        order,
        cloudEvent({ ...shared, id: randomUUID(), source: "/billing", type: "invoice.created", extensions }),
      ];
    });
    await client.ingest.batchCreateEvents({ events, waitFor: Stage.STORED });
    const { deliveries } = await client.deliveries.pullDeliveries({ subscription, maxCount: 2 * BATCH });
    await client.deliveries.ackDeliveries({ subscription, ackIds: deliveries.map(({ ackId }) => ackId) });
  }
}

async function time(
  { port, token }: Installation,
  args: readonly string[],
): Promise<{ seconds: number; lastLine: string; code: number | null }> {
  const start = performance.now();
  const child = spawn(process.execPath, [WEIR, ...args], {
    env: { ...process.env, WEIR_URL: `http://127.0.0.1:${port}`, WEIR_TOKEN: token },
    stdio: ["ignore", "pipe", "inherit"],
  });
  let lastLine = "";
  createInterface(child.stdout).on("line", (line) => (lastLine = line));
  await once(child, "close");
  return { seconds: (performance.now() - start) / 1_000, lastLine, code: child.exitCode };
}
