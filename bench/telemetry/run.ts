import { once } from "node:events";
import { Worker } from "node:worker_threads";

import { DEFAULT_LIMITS } from "#core/cloudevents/admission.ts";
import { IngestService } from "#gen/weir/v1/ingest_pb.ts";
import { type Producer, type PublishResult } from "#event-log/log.ts";
import { traceProducer } from "#event-log/tracing.ts";
import { resolveExportConfig } from "#runtime/export-config.ts";
import { createTelemetry } from "#runtime/telemetry.ts";
import { createTracer } from "#runtime/create-tracer.ts";

import { createAdmission } from "../../server/ingest/admit.ts";
import { createIngest } from "../../server/ingest/service.ts";
import { createValidator } from "../../server/ingest/validate.ts";
import { silentLogger } from "../../test/support/logger.ts";
import { describeLoad } from "../support/report.ts";
import { spreadOf } from "../support/statistics.ts";
import { createToken, type RpcServer, startRpcServer } from "../../test/support/rpc-server.ts";

const ROUNDS = 5;
const CALLS = 3_000;
const WARM_UP_CALLS = 3_000;

const LIMITS = { ...DEFAULT_LIMITS, batchEvents: 256, batchBytes: 8 * 1024 * 1024 };

interface Mode {
  readonly name: string;
  readonly tracing?: { readonly sampling: number; readonly endpoint: "responding" | "silent" };
}

const OFF: Mode = { name: "off" };
const MODES: readonly Mode[] = [
  OFF,
  { name: "on, 0 % sampled", tracing: { sampling: 0, endpoint: "responding" } },
  { name: "on, 1 % sampled", tracing: { sampling: 0.01, endpoint: "responding" } },
  { name: "on, 100 % sampled", tracing: { sampling: 1, endpoint: "responding" } },
  { name: "on, 100 %, endpoint silent", tracing: { sampling: 1, endpoint: "silent" } },
];

/**
 * Measures the cost of tracing per CreateEvent call. The server runs in this thread, and the clients and the OTLP
 * endpoint in another. The producer acknowledges immediately, because the cost of real Kafka would hide that of
 * tracing. The modes alternate, and medians are reported.
 */
export async function run(): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const load = new Worker(new URL("load-task.ts", import.meta.url));
  stack.defer(async () => void (await load.terminate()));
  const [endpoints] = (await once(load, "message")) as [Record<"responding" | "silent", string>];
  const token = await createToken("events.write");

  const servers = new Map<Mode, RpcServer>();
  for (const mode of MODES) servers.set(mode, stack.use(await startServer(mode, endpoints, stack)));
  const measure = async (mode: Mode, calls: number): Promise<Figures> => {
    const [cpu, began] = [process.threadCpuUsage(), performance.now()];
    load.postMessage({ baseUrl: servers.get(mode)?.url, token, calls });
    await once(load, "message");
    const { user, system } = process.threadCpuUsage(cpu);
    return {
      cpuMicros: (user + system) / calls,
      perSecond: calls / ((performance.now() - began) / 1_000),
    };
  };

  for (const mode of MODES) await measure(mode, WARM_UP_CALLS);
  const figures = new Map<Mode, Figures[]>(MODES.map((mode) => [mode, []]));
  for (let round = 0; round < ROUNDS; round++)
    for (const mode of MODES) figures.get(mode)?.push(await measure(mode, CALLS));

  const off = figures.get(OFF) ?? [];
  process.stdout.write("tracing                        CPU per call   to off    calls/s   to off\n");
  for (const [{ name }, mine] of figures) {
    const [cpu, rate] = (["cpuMicros", "perSecond"] as const).map((figure) => ({
      median: spreadOf(mine.map((round) => round[figure])).median,
      // Compare within each round, so that background load affects both sides.
      ratio: spreadOf(mine.map((round, index) => round[figure] / (off[index]?.[figure] ?? Number.NaN)))
        .median,
    }));
    const cells = [
      name.padEnd(28),
      `${cpu?.median.toFixed(0)} µs`.padStart(14),
      cpu?.ratio.toFixed(2).padStart(8),
      rate?.median.toFixed(0).padStart(10),
      rate?.ratio.toFixed(2).padStart(8),
    ];
    process.stdout.write(`${cells.join(" ")}\n`);
  }
  process.stdout.write(`load ${describeLoad()}\n`);
}

interface Figures {
  /** The CPU time of the server's thread. */
  readonly cpuMicros: number;
  readonly perSecond: number;
}

async function startServer(
  { tracing }: Mode,
  endpoints: Record<"responding" | "silent", string>,
  stack: AsyncDisposableStack,
): Promise<RpcServer> {
  const telemetry = stack.use(createTelemetry(silentLogger));
  const settings = { otlpEndpoint: tracing && endpoints[tracing.endpoint], sampling: tracing?.sampling };
  const { traces } = resolveExportConfig(settings, {});
  const tracer = await createTracer(traces, { serviceName: "bench", telemetry, log: silentLogger });
  stack.use(tracer);
  const producer = traceProducer(createInstantProducer(), tracer);
  const admission = createAdmission({
    producer,
    limits: LIMITS,
    topic: "events",
    partitions: 12,
    maxRecordBytes: 2 * 1024 * 1024,
    telemetry,
  });
  const { service } = createIngest({
    admission,
    validate: createValidator(admission, async () => []),
    limits: LIMITS,
    // No call in this benchmark waits for a stage.
    stored: { wait: async (positions) => positions.map(() => undefined), waiting: 0 },
    stopping: new AbortController().signal,
  });
  return await startRpcServer({ routes: (router) => void router.service(IngestService, service), tracer });
}

/** A producer that acknowledges immediately, so that Kafka is not measured. */
function createInstantProducer(): Producer {
  let offset = 0n;
  const publish: Producer["publish"] = async ({ topic, partition }): Promise<PublishResult> => ({
    outcome: "acknowledged",
    position: { topic, partition, offset: offset++ },
  });
  return {
    publish,
    offer: publish,
    waitForCapacity: async () => {},
    ready: Promise.resolve(),
    unhealthyReason: undefined,
    queued: { records: 0, bytes: 0 },
    close: async () => {},
    async [Symbol.asyncDispose]() {},
  };
}
