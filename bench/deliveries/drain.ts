import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";

import { Pool } from "undici";

import { encodeStructuredJson, STRUCTURED_JSON } from "#core/cloudevents/structured-json.ts";
import { createSigner, generateSigningKey } from "#destinations/webhook/signing.ts";

import { type BossTuning, describeBoss, startBoss } from "../support/pg-boss.ts";
import { describeRatio, describeSpread, printRow } from "../support/report.ts";
import { alternate, describeRates, ratiosOf } from "../support/rounds.ts";
import { spreadOf, spreadOfAll } from "../support/statistics.ts";
import { type DeliveryPlatform } from "./platform.ts";
import { type Receiver, startReceiver } from "./receiver.ts";

// The receiver measures every rate, from the first request to the last.

/** A webhook's default `max_in_flight`. The baselines get as many connections. */
const CONNECTIONS = 50;

export interface DrainOptions {
  readonly rounds: number;
  readonly backlog: number;
  readonly boss: BossTuning;
}

/** A request whose body is already encoded, which Weir has to do for itself. */
interface Job {
  readonly id: string;
  readonly body: string;
}

/** Compares draining a backlog with pg-boss and with a loop that has no database. */
export async function compareDrain(
  weir: DeliveryPlatform,
  { rounds, backlog, boss: tuning }: DrainOptions,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const receiver = stack.use(await startReceiver());
  const boss = stack.use(await startBoss(weir.platform.databaseUrl, tuning));
  const url = new URL(receiver.url("fast"));
  const pool = stack.adopt(new Pool(url.origin, { connections: CONNECTIONS }), (each) => each.destroy());
  const post = createPost(pool, url.pathname);
  const jobs = Array.from({ length: backlog }, (): Job => {
    const id = randomUUID();
    return { id: `msg_${id}`, body: Buffer.from(encodeStructuredJson({ ...weir.event, id })).toString() };
  });
  const rateOf = async (sending: Promise<unknown>): Promise<number> => {
    await sending;
    return (await receiver.arrivals(backlog)).perSecond;
  };

  const rates = await alternate(rounds, {
    weir: async () => (await drain(weir, receiver, backlog)).perSecond,
    boss: () => rateOf(boss.drain(jobs, (batch) => Promise.all(batch.map(post)))),
    undici() {
      const queue = jobs.values();
      const loop = async (): Promise<void> => {
        for (const job of queue) await post(job);
      };
      return rateOf(Promise.all(Array.from({ length: CONNECTIONS }, loop)));
    },
  });
  const ratio = ratiosOf(rates.weir, rates.boss);
  printRow({
    what: `draining ${backlog.toLocaleString("en")} deliveries to a fast receiver over ${CONNECTIONS} connections`,
    measured: describeRates(rates.weir, "deliveries"),
    baseline: `${describeRates(rates.boss, "jobs")}: ${describeBoss(tuning)}, posting the same signed body`,
    ratio: `${describeSpread(ratio, 2)}×`,
    target: "≥ 1.5×",
    isMet: ratio.median >= 1.5,
    notes: [
      `compared with a bare undici loop: ${describeRatio(ratiosOf(rates.weir, rates.undici))} of ${describeRates(rates.undici, "requests")}`,
    ],
  });
}

/** Compares draining a backlog with draining one ten times as large. */
export async function compareBacklogs(weir: DeliveryPlatform, backlog: number): Promise<void> {
  await using receiver = await startReceiver();
  await drain(weir, receiver, backlog);
  // The small backlog runs before and after, so that neither the worker's age nor the table's size favours one side.
  const before = await drain(weir, receiver, backlog);
  const large = await drain(weir, receiver, 10 * backlog);
  const small = [before, await drain(weir, receiver, backlog)];

  const sizes = `${(10 * backlog).toLocaleString("en")} waiting compared with ${backlog.toLocaleString("en")}`;
  const rates = small.map(({ perSecond }) => perSecond);
  const rateRatio = large.perSecond / spreadOf(rates).median;
  printRow({
    what: `delivery rate with ${sizes}`,
    measured: `${Math.round(large.perSecond).toLocaleString("en")} deliveries/s`,
    baseline: describeRates(rates, "deliveries"),
    ratio: `${(rateRatio * 100).toFixed(1)} %`,
    target: "≥ 80 %",
    isMet: rateRatio >= 0.8,
  });
  // Only the earlier run counts, because the worker may keep memory that it needed for the large backlog.
  if (before.peakMiB === undefined || large.peakMiB === undefined) return;
  const memoryRatio = large.peakMiB / before.peakMiB;
  printRow({
    what: `the worker's peak resident memory with ${sizes}`,
    measured: `${large.peakMiB.toFixed(0)} MiB`,
    baseline: `${before.peakMiB.toFixed(0)} MiB`,
    ratio: `${(memoryRatio * 100).toFixed(1)} %`,
    target: "≤ 120 %",
    isMet: memoryRatio <= 1.2,
  });
}

async function drain(
  weir: DeliveryPlatform,
  receiver: Receiver,
  backlog: number,
): Promise<{ perSecond: number; peakMiB: number | undefined }> {
  const { subscriptions } = weir.clients;
  const name = await weir.subscribe(receiver.url("fast"), backlog);
  await weir.analyze();
  const memory: (number | undefined)[] = [];
  using _sampling = setInterval(() => memory.push(residentMiB(weir.platform.pid("worker"))), 100);
  await subscriptions.resumeSubscription({ name });
  const { perSecond } = await receiver.arrivals(backlog);
  await subscriptions.pauseSubscription({ name });
  return { perSecond, peakMiB: spreadOfAll(memory)?.max };
}

/** Undefined on systems without /proc. */
function residentMiB(pid: number): number | undefined {
  if (process.platform !== "linux") return undefined;
  return Number(/VmRSS:\s*(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) / 1_024;
}

/** Signs and posts with `dispatch`, undici's fastest interface. */
function createPost(pool: Pool, path: string): (job: Job) => Promise<void> {
  const sign = createSigner(generateSigningKey("hmac").secret);
  return ({ id, body: text }) =>
    new Promise((resolve, reject) => {
      const [body, timestamp] = [Buffer.from(text), Math.floor(Date.now() / 1_000)];
      const headers = {
        "content-type": STRUCTURED_JSON,
        "webhook-id": id,
        "webhook-timestamp": String(timestamp),
        "webhook-signature": sign(id, timestamp, body),
      };
      pool.dispatch(
        { method: "POST", path, headers, body },
        {
          onRequestStart() {},
          onResponseStart() {},
          onResponseData() {},
          onResponseEnd: () => resolve(),
          onResponseError: (_, error) => reject(error),
        },
      );
    });
}
