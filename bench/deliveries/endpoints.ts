import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { encodeStructuredJson } from "#core/cloudevents/structured-json.ts";

import { createCustomerWebhooks, SECRET_KEY } from "../../test/deliveries/customers.ts";
import { createEvents } from "../persist/events.ts";
import { cpuSince, install, type Installation } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { describeLoad, describeRatio, printRow } from "../support/report.ts";
import { alternate, describeRates, ratiosOf } from "../support/rounds.ts";
import { compareVersions, currentVersion, VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import { type Receiver, startReceiver } from "./receiver.ts";

// `npm run bench -- endpoints`: a backlog in Kafka is stored and delivered to many webhooks, each with a filter of its own.
// The part "scale" compares 4,000 webhooks with 100, and "release" compares this checkout with a released commit.

const [FEW, MANY] = [100, 4_000];
const EVENTS_PER_REQUEST = 250;

interface Drain {
  /** From the first request to the last. */
  readonly perSecond: number;
  /** Requests for a delivery that had already arrived. */
  readonly repeats: number;
  /** CPU microseconds per delivery, by process. */
  readonly cpu: Readonly<Record<string, number>>;
}

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { ...VERSION_OPTIONS, only: { type: "string" }, events: { type: "string", default: "20000" } },
  });
  const parts = choose(values.only, ["scale", "release"]);
  const events = positive(values, "events");
  process.stdout.write(`${events} events of 600 B; load ${describeLoad()}; Node.js ${process.version}\n\n`);
  await using broker = await openBroker();
  await using receiver = await startReceiver();
  const settings = { WEIR_SECRET_KEYS: SECRET_KEY };

  if (parts.includes("scale")) {
    await using weir = await install(await currentVersion(), broker, settings);
    const [few, many] = [await prepare(weir, receiver, FEW), await prepare(weir, receiver, MANY)];
    const results = await alternate(positive(values, "rounds"), {
      few: () => few(events),
      many: () => many(events),
    });
    const rates = { few: results.few.map(rateOf), many: results.many.map(rateOf) };
    const ratio = ratiosOf(rates.many, rates.few);
    printRow({
      what: `delivering to ${MANY.toLocaleString("en")} webhooks compared with ${FEW}`,
      measured: describeRates(rates.many, "deliveries"),
      baseline: describeRates(rates.few, "deliveries"),
      ratio: describeRatio(ratio),
      target: "≥ 70 %, without repeats",
      isMet: ratio.median >= 0.7 && results.many.every(({ repeats }) => repeats === 0),
      notes: [
        ...results.many.map((drain) => `${MANY}: ${describe(drain)}`),
        ...results.few.map((drain) => `${FEW}: ${describe(drain)}`),
      ],
    });
  }

  if (parts.includes("release")) {
    const results = await compareVersions(
      values,
      (drain: Drain) => [describe(drain)],
      async (version) => {
        await using weir = await install(version, broker, settings);
        const drain = await prepare(weir, receiver, FEW);
        await drain(Math.ceil(events / 4));
        return await drain(events);
      },
    );
    results.print(`delivering to ${FEW} webhooks`, "deliveries/s", { atLeast: 1.3 }, rateOf);
  }
}

let created = 0;

/** Creates webhooks, and returns a function that spreads a backlog evenly over them and measures its delivery. */
async function prepare(
  weir: Installation,
  receiver: Receiver,
  count: number,
): Promise<(events: number) => Promise<Drain>> {
  const prefix = `of-${count}`;
  await createCustomerWebhooks(weir, { prefix, count, url: receiver.url("fast") });
  const { consumers } = weir.clients;
  const { name } = (await consumers.listConsumers({})).consumers[0]!;

  return async (events) => {
    await consumers.pauseConsumer({ name, wait: { seconds: 30n } });
    const bodies = createEvents(created, events, Date.now() - 2 * (created + events)).map(({ event }, at) => {
      const extensions = new Map([["customer", `${prefix}-${at % count}`], ...event.extensions]);
      return Buffer.from(encodeStructuredJson({ ...event, extensions })).toString();
    });
    created += events;
    while (bodies.length > 0) await publish(weir, bodies.splice(0, EVENTS_PER_REQUEST));
    const before = weir.cpuSeconds();
    await consumers.resumeConsumer({ name });
    const { perSecond, repeats } = await receiver.arrivals(events);
    while ((await weir.count("select count(*) from delivery.delivery where due_at is not null")) > 0)
      await sleep(100);
    const cpu = Object.entries(cpuSince(weir, before)).map(([part, seconds]) => [
      part,
      (seconds * 1e6) / events,
    ]);
    const late = await receiver.arrivals(0);
    return {
      perSecond,
      repeats: repeats + late.count + late.repeats,
      cpu: Object.fromEntries(cpu) as Drain["cpu"],
    };
  };
}

async function publish({ port, token }: Installation, bodies: readonly string[]): Promise<void> {
  const response = await fetch(`http://127.0.0.1:${port}/v1/events`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/cloudevents-batch+json" },
    body: `[${bodies.join(",")}]`,
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`The server returned ${response.status}: ${text}`);
}

function rateOf({ perSecond }: Drain): number {
  return perSecond;
}

function describe({ perSecond, repeats, cpu }: Drain): string {
  const used = Object.entries(cpu).map(([part, micros]) => `${part} ${micros.toFixed(0)}`);
  return `${perSecond.toFixed(0)} deliveries/s, ${repeats} repeats; CPU µs each: ${used.join(", ")}`;
}
