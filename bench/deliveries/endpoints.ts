import { parseArgs } from "node:util";

import { createCustomerWebhooks, SECRET_KEY } from "../../test/support/deliveries/customers.ts";
import { install, type Installation } from "../support/installation.ts";
import { choose, positive } from "../support/options.ts";
import { describeLoad, describeRatio, printRow } from "../support/report.ts";
import { alternate, describeRates, ratiosOf } from "../support/rounds.ts";
import { compareVersions, currentVersion, VERSION_OPTIONS } from "../support/versions.ts";
import { openBroker } from "../support/weir.ts";
import { describeDrain, type Drain, drainBacklog, rateOf } from "./backlog.ts";
import { type Receiver, startReceiver } from "./receiver.ts";

// `npm run bench -- endpoints`: a backlog in Kafka is stored and delivered to many webhooks, each with a filter of its own.
// The parts "one" and "scale" compare other numbers of webhooks with 100, and "release" compares this checkout with a released commit.

const USUAL = 100;
const COMPARED = { one: { count: 1, atLeast: 0.9 }, scale: { count: 4_000, atLeast: 0.7 } };

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { ...VERSION_OPTIONS, only: { type: "string" }, events: { type: "string", default: "20000" } },
  });
  const parts = choose(values.only, ["one", "scale", "release"]);
  const events = positive(values, "events");
  process.stdout.write(`${events} events of 600 B; load ${describeLoad()}; Node.js ${process.version}\n\n`);
  await using broker = await openBroker();
  await using receiver = await startReceiver();
  const settings = { WEIR_SECRET_KEYS: SECRET_KEY };

  for (const part of parts) {
    if (part === "release") continue;
    const { count, atLeast } = COMPARED[part];
    await using weir = await install(await currentVersion(), broker, settings);
    const [usual, other] = [await prepare(weir, receiver, USUAL), await prepare(weir, receiver, count)];
    const results = await alternate(positive(values, "rounds"), {
      usual: () => usual(events),
      other: () => other(events),
    });
    const rates = { usual: results.usual.map(rateOf), other: results.other.map(rateOf) };
    const ratio = ratiosOf(rates.other, rates.usual);
    printRow({
      what: `delivering to ${count.toLocaleString("en")} compared with ${USUAL} webhooks`,
      measured: describeRates(rates.other, "deliveries"),
      baseline: describeRates(rates.usual, "deliveries"),
      ratio: describeRatio(ratio),
      target: `≥ ${atLeast * 100} %, without repeats`,
      isMet: ratio.median >= atLeast && results.other.every(({ repeats }) => repeats === 0),
      notes: [
        ...results.other.map((drain) => `${count}: ${describeDrain(drain)}`),
        ...results.usual.map((drain) => `${USUAL}: ${describeDrain(drain)}`),
      ],
    });
  }

  if (parts.includes("release")) {
    const results = await compareVersions(
      values,
      (drain: Drain) => [describeDrain(drain)],
      async (version) => {
        await using weir = await install(version, broker, settings);
        const drain = await prepare(weir, receiver, USUAL);
        await drain(Math.ceil(events / 4));
        return await drain(events);
      },
    );
    results.print(`delivering to ${USUAL} webhooks`, "deliveries/s", { atLeast: 0.95 }, rateOf);
  }
}

/** Creates webhooks, and returns a function that spreads a backlog evenly over them and measures its delivery. */
async function prepare(
  weir: Installation,
  receiver: Receiver,
  count: number,
): Promise<(events: number) => Promise<Drain>> {
  const prefix = `of-${count}`;
  await createCustomerWebhooks(weir, { prefix, count, url: receiver.url("fast") });
  return (events) => drainBacklog(weir, receiver, events, (at) => ["customer", `${prefix}-${at % count}`]);
}
