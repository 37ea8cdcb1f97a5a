import { type Config, ConfigError, loadConfig, loadExportConfig, unknownVariables } from "./config.ts";
import { createLogger, type Logger } from "./log.ts";
import { logStuckLoops } from "./periodic.ts";
import { observeProcess } from "./telemetry/process-metrics.ts";
import { type Service } from "./service.ts";
import { unblockStderr } from "./stdout.ts";
import { createTelemetry, type Telemetry } from "./telemetry.ts";
import { createTracer } from "./telemetry/create-tracer.ts";
import { type Tracer } from "./telemetry/tracing.ts";
import { UNSAFE_NODE } from "./versions/unsafe-node.ts";

/** What a process provides to its composition root. */
export interface ProcessContext<G extends keyof Config> {
  readonly config: Pick<Config, G>;
  readonly log: Logger;
  readonly telemetry: Telemetry;
  /** Undefined if tracing is off. */
  readonly tracer: Tracer | undefined;
  /**
   * Resources to close at shutdown, such as producers and pools. They are closed in reverse order after every service
   * has stopped. The tracer and then the metrics are closed last.
   */
  readonly resources: AsyncDisposableStack;
  /** Aborted when shutdown begins, before any service is stopped. From then on the process is not ready. */
  readonly stopping: AbortSignal;
}

/** A process: its name, the settings that it reads, and its composition root. */
export interface ProcessOptions<G extends keyof Config> {
  readonly name: string;
  readonly needs: readonly G[];
  /**
   * Builds the process and returns its services in start order. They stop in reverse order, and the services of a
   * nested list stop concurrently. Called once. It should give up promptly if `stopping` is aborted.
   */
  readonly start: (context: ProcessContext<G>) => Promise<readonly (Service | readonly Service[])[]>;
}

/** The groups of settings that every process reads. */
const COMMON_GROUPS = ["process", "tracing"] as const;
type CommonGroup = (typeof COMMON_GROUPS)[number];

/**
 * Runs a process until it receives SIGTERM or SIGINT, or one of its services ends. Exits with 0 after a requested and
 * clean shutdown, otherwise with 1.
 *
 * Shutdown aborts `stopping` (so readiness fails), stops the services in reverse order while each finishes its work in
 * flight, then closes resources and telemetry. A second Ctrl-C or WEIR_STOP_TIMEOUT exits immediately. So does an
 * uncaught exception or unhandled rejection, because it leaves the state unknown. No event is lost that way: records
 * that are not accounted for are read again.
 */
export async function runProcess<G extends keyof Config>(options: ProcessOptions<G>): Promise<void> {
  const config = readConfig(options.needs);
  const { logLevel: level, logFormat: format, stopTimeoutMs } = config.process;
  const log = await createLogger({ name: options.name, level, format });
  unblockStderr();
  for (const warning of unknownVariables()) log.warn(warning);
  if (UNSAFE_NODE) log.warn(`${UNSAFE_NODE.message} ${UNSAFE_NODE.remedy}`);

  const stop = new AbortController();
  const beginStop = (): void => {
    if (stop.signal.aborted) return;
    stop.abort();
    setTimeout(() => {
      exitNow(log, "Shutdown took longer than WEIR_STOP_TIMEOUT. Exiting immediately.", { stopTimeoutMs });
    }, stopTimeoutMs).unref();
  };
  process.on("uncaughtException", (error) =>
    exitNow(log, "Uncaught exception. Exiting immediately.", { error }),
  );
  process.on("unhandledRejection", (error) =>
    exitNow(log, "Unhandled rejection. Exiting immediately.", { error }),
  );
  onStopSignal(log, beginStop);

  const succeeded = await runServices(options, config, log, stop.signal, beginStop);
  // Exit explicitly, because a timer or socket that a library leaked would keep the process alive.
  process.exit(succeeded ? 0 : 1);
}

function readConfig<G extends keyof Config>(needs: readonly G[]): Pick<Config, G | CommonGroup> {
  try {
    return loadConfig([...COMMON_GROUPS, ...needs]);
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    // There is no logger yet, and its own settings may be the invalid ones.
    process.stderr.write(`${error.message}\n`);
    process.exit(1);
  }
}

function exitNow(log: Logger, message: string, fields: Readonly<Record<string, unknown>>): never {
  log.error(message, fields);
  process.exit(1);
}

/**
 * One Ctrl-C may arrive twice: from the terminal, which signals the whole process group, and from a parent such as npm,
 * which forwards it.
 */
const SAME_SIGNAL_MS = 500;

/** Only Ctrl-C cuts a shutdown short. Hosts such as Heroku can repeat SIGTERM, and send SIGKILL when the time is up. */
function onStopSignal(log: Logger, beginStop: () => void): void {
  let first: number | undefined;
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    process.on(signal, () => {
      if (first === undefined) {
        first = performance.now();
        log.info("Stopping", { signal });
        beginStop();
      } else if (signal === "SIGINT" && performance.now() - first > SAME_SIGNAL_MS) {
        exitNow(log, "Received a second signal. Exiting immediately.", { signal });
      }
    });
  }
}

/** Starts the services, waits for shutdown and stops them. Returns whether nothing failed. */
async function runServices<G extends keyof Config>(
  options: ProcessOptions<G>,
  config: Pick<Config, G | CommonGroup>,
  log: Logger,
  stopping: AbortSignal,
  beginStop: () => void,
): Promise<boolean> {
  let succeeded = true;
  const logged = new Set<unknown>();
  const fail = (message: string, fields: Readonly<Record<string, unknown>>): void => {
    succeeded = false;
    // A service that cannot start reports the same error through both `ready` and `run`.
    const { error } = fields;
    if (error === undefined || !logged.has(error)) log.error(message, fields);
    logged.add(error);
    beginStop();
  };
  const stopped = new Promise<void>((resolve) => stopping.addEventListener("abort", () => resolve()));
  const resources = new AsyncDisposableStack();
  resources.use(logStuckLoops(log));
  const running: Running[][] = [];
  try {
    const { telemetry, tracer } = await startTelemetry(
      `weir-${options.name}`,
      config.tracing,
      log,
      resources,
    );
    for (const each of await options.start({ config, log, telemetry, tracer, resources, stopping })) {
      const stage: Running[] = [];
      running.push(stage);
      for (const service of [each].flat()) {
        if (stopping.aborted) break;
        const started = run(service, fail);
        stage.push(started);
        await Promise.race([service.ready, started.done, stopped]);
      }
    }
    if (!stopping.aborted) log.info("Started", { services: running.flat().map(({ name }) => name) });
    await stopped;
  } catch (error) {
    // Being stopped during startup is not a failure.
    if (stopping.aborted && succeeded) log.info("Startup aborted", { error });
    else fail("The process could not start", { error });
  }
  for (const stage of running.reverse()) {
    for (const { stop } of stage) stop.abort();
    for (const { name, done } of stage) {
      await done;
      log.debug("Service stopped", { service: name });
    }
  }
  try {
    await resources.disposeAsync();
  } catch (error) {
    fail("Some resources could not be closed", { error });
  }
  log.info("Stopped", { well: succeeded });
  return succeeded;
}

/** Starts metrics and tracing. An exporter's code is loaded only if that exporter is on. */
async function startTelemetry(
  serviceName: string,
  settings: Config["tracing"],
  log: Logger,
  resources: AsyncDisposableStack,
): Promise<{ readonly telemetry: Telemetry; readonly tracer: Tracer | undefined }> {
  const { traces, metrics, warnings } = loadExportConfig(settings);
  for (const warning of warnings) log.warn(warning);
  const metricsLog = log.scope("telemetry");
  const push =
    metrics &&
    (await import("./telemetry/otlp/metrics.ts")).createMetricPush(metrics, serviceName, metricsLog);
  const telemetry = resources.use(createTelemetry(metricsLog, push));
  resources.use(observeProcess(telemetry));
  const tracer = resources.use(
    await createTracer(traces, { serviceName, telemetry, log: log.scope("tracing") }),
  );
  return { telemetry, tracer };
}

interface Running {
  readonly name: string;
  readonly stop: AbortController;
  /** Resolves when the service has ended, with or without an error. */
  readonly done: Promise<void>;
}

function run(
  service: Service,
  fail: (message: string, fields: Readonly<Record<string, unknown>>) => void,
): Running {
  const stop = new AbortController();
  const done = service.run(stop.signal).then(
    () => {
      if (!stop.signal.aborted) fail("A service ended unexpectedly", { service: service.name });
    },
    (error: unknown) => fail("A service failed", { service: service.name, error }),
  );
  return { name: service.name, stop, done };
}
