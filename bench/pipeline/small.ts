import { parseArgs } from "node:util";

import { RELEASES } from "../../test/upgrade/released.ts";
import { type Receiver, startReceiver } from "../deliveries/receiver.ts";
import { choose, positive } from "../support/options.ts";
import { compareVersions, VERSION_OPTIONS } from "../support/versions.ts";
import { type BenchBroker, openBroker } from "../support/weir.ts";
import { describeDisk, describeIdle, measureDisk, measureIdle } from "./footprint.ts";
import { compareAtRate } from "./latency.ts";
import { totalOf } from "./steady.ts";

// `npm run bench -- small`: what one server and one worker on PostgreSQL alone cost, for this checkout and another commit,
// counting every process. It reads /proc, so it needs Linux. `--only` chooses among these parts:
//   50, 500  From sent to received, and the CPU, at that many events a second. Takes `--rounds` turns of `--seconds`.
//   idle     Statements and fsyncs. Waits `--idle-seconds` after the last event, and then counts for as long.
//   disk     The bytes of an event and its delivery, over `--events` events.
// `--kafka` puts the event log in Kafka.

/** The most that latency and CPU time may be, as a share of release 0.4.0's. */
const TARGETS = {
  postgres: { 50: { latency: 0.5, cpu: 0.65 }, 500: { latency: 0.6, cpu: 1.05 } },
  kafka: { 50: { latency: 0.75, cpu: 1.05 }, 500: { latency: 1.05, cpu: 1.05 } },
} as const;

type Flags = Readonly<Record<keyof typeof VERSION_OPTIONS | "seconds", string>>;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      ...VERSION_OPTIONS,
      against: { type: "string", default: RELEASES["0.4.0"] },
      only: { type: "string" },
      kafka: { type: "boolean", default: false },
      seconds: { type: "string", default: "10" },
      "idle-seconds": { type: "string", default: "60" },
      events: { type: "string", default: "20000" },
    },
  });
  const parts = choose(values.only, ["50", "500", "idle", "disk"]);
  const [idleSeconds, events] = [positive(values, "idle-seconds"), positive(values, "events")];
  await using broker = values.kafka ? await openBroker() : undefined;
  await using receiver = await startReceiver();
  // Counts hardly vary between rounds.
  const once = { ...values, rounds: "1" };

  for (const rate of [50, 500] as const)
    if (parts.includes(`${rate}`)) await compareSpeed(values, broker, receiver, rate);
  if (parts.includes("idle")) {
    const idle = await compareVersions(once, describeIdle, (version) =>
      measureIdle(version, broker, receiver, idleSeconds),
    );
    idle.printLimit("idle, statements", "a minute", 400, ({ statements }) => statements);
    idle.printLimit("idle, fsyncs", "a minute", 40, ({ fsyncs }) => fsyncs);
  }
  if (parts.includes("disk")) {
    const disk = await compareVersions(once, describeDisk, (version) =>
      measureDisk(version, broker, receiver, events),
    );
    disk.printLimit(
      "an event and its delivery, once the log has let go",
      "bytes",
      2_600,
      ({ store, delivery }) => totalOf(store) + totalOf(delivery),
    );
  }
}

async function compareSpeed(
  flags: Flags,
  broker: BenchBroker | undefined,
  receiver: Receiver,
  rate: 50 | 500,
): Promise<void> {
  const { latency, cpu } = TARGETS[broker === undefined ? "postgres" : "kafka"][rate];
  const results = await compareAtRate(flags, broker, receiver, rate);
  for (const share of ["p50", "p99"] as const)
    results.print(
      `sent to received at ${rate}/s, ${share}`,
      "ms",
      { atMost: latency },
      (each) => each[share],
    );
  results.print(`CPU at ${rate}/s`, "ms/s", { atMost: cpu }, (each) => totalOf(each.cpu));
}
