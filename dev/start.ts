import { once } from "node:events";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { DAY_MS } from "#core/time-units.ts";
import { type Config, unknownVariables } from "#runtime/config.ts";
import { UNSAFE_NODE } from "#runtime/versions/unsafe-node.ts";
import { openDataFolder, readOrCreateSecret } from "./launcher/data-folder.ts";
import { demoCommand, pasteableCommand } from "./launcher/command.ts";
import { writeEnvFile } from "./launcher/env-file.ts";
import { readEnvironment, urlHost } from "./launcher/environment.ts";
import { chooseLocalLog } from "./launcher/event-log.ts";
import { createJournal, stopLeftovers } from "./process/journal.ts";
import { cacheFolder } from "./broker/jars.ts";
import { thisMachine } from "./broker/choose-runtime.ts";
import { acquireLock, type Lock } from "./launcher/lock.ts";
import { panel, type PanelFacts, productionPanel } from "./launcher/panel.ts";
import { type NamedPort, requireFree } from "./launcher/check-ports.ts";
import { choosePorts, startDemo, startPlatform } from "./launcher/platform.ts";
import { findOpenSearchJava } from "./search/runtime.ts";
import { freePort } from "./process/ports.ts";
import { limitWait } from "./process/wait-limit.ts";
import { createProgress } from "./launcher/progress.ts";
import { onShutdownRequest } from "./launcher/signals.ts";
import { createSupervisor, Stopped } from "./launcher/supervisor.ts";
import { watchSources } from "./launcher/watch.ts";
import { ALL_SCOPES, devSecret, signDevToken } from "./token.ts";

const TOKEN_LIFE_MS = DAY_MS;
const OTHER_STOPPING_MS = 60_000;

const write = (text: string): void => void process.stdout.write(text);
const progress = createProgress(write);
const supervisor = createSupervisor(progress);
onShutdownRequest({ end: supervisor.end, kill: supervisor.kill, say: progress.say });

await launch().catch(report);

/** Starts Weir, and stops it when requested or when one of its processes fails. */
async function launch(): Promise<void> {
  const args = process.argv.slice(2);
  const known = ["--demo", "--watch", "--no-kafka", "--move-log", "--opensearch"];
  if (args.includes("--opensearch")) known.push("--move");
  if (args.some((arg) => !known.includes(arg)))
    throw new Error(
      "Usage: npm start -- [--demo] [--watch] [--no-kafka | --move-log] [--opensearch [--move]]",
    );
  const isDemo = args.includes("--demo");
  const watches = args.includes("--watch");
  const dataFolder = openDataFolder();
  const secret = devSecret(dataFolder);
  const secretKey = Buffer.from(readOrCreateSecret(join(dataFolder, "secret-key")), "hex").toString("base64");
  const { config, external, overridden, hasBrokers, variables } = readEnvironment(process.env, {
    jwtSecret: secret,
    secretKey,
  });
  for (const warning of unknownVariables()) progress.say(`warning: ${warning}`);
  if (UNSAFE_NODE) progress.say(`warning: ${UNSAFE_NODE.message} ${UNSAFE_NODE.remedy}`);
  const { http, process: listen } = config;
  const port = http.port === 0 ? await freePort() : http.port;
  const host = urlHost(listen.host);
  const url = `${http.tls === undefined ? "http" : "https"}://${host}:${port}`;
  const lock = await progress.waitFor("the earlier start to stop", () =>
    takeLock(join(dataFolder, "lock"), url),
  );
  const journalFile = join(dataFolder, "run.json");
  const envFile = join(dataFolder, "env");
  try {
    for (const name of await stopLeftovers(journalFile))
      progress.say(`stopped ${name}, left over from an earlier start`);
    const named = namedPorts(config, port);
    await requireFree(listen.host, named);
    const ports = await choosePorts(
      dataFolder,
      named.map(([, each]) => each),
    );
    const workersPort = config.workers.port || ports.workers;
    const workersUrl = `http://${host}:${workersPort}`;
    const cache = cacheFolder();
    const request = {
      refusesKafka: args.includes("--no-kafka"),
      movesLog: args.includes("--move-log"),
      hasBrokers,
      usesOpenSearch: args.includes("--opensearch") || overridden.includes("WEIR_OPENSEARCH_URL"),
    };
    const eventLog = chooseLocalLog(request, thisMachine(cache), dataFolder);
    if (eventLog.kind === "postgres") progress.say(eventLog.notice);
    const runsOpenSearch = args.includes("--opensearch") && !overridden.includes("WEIR_OPENSEARCH_URL");
    const openSearch = runsOpenSearch ? findOpenSearchJava() : undefined;
    const journal = createJournal(journalFile);
    try {
      const { env, problems, startAgain } = await progress.step(
        () =>
          startPlatform({
            dataFolder,
            cache,
            eventLog,
            openSearch,
            movesEvents: args.includes("--move"),
            reloadsConsole: watches,
            external,
            env: { ...variables, WEIR_PORT: String(port), WEIR_WORKERS_PORT: String(workersPort) },
            url,
            workersUrl,
            ports,
            logsInfo: ["debug", "info"].includes(listen.logLevel),
            supervisor,
            progress,
            journal,
          }),
        () => "total",
      );
      const token = await signDevToken(secret, { scopes: ALL_SCOPES, subject: "dev", ttlMs: TOKEN_LIFE_MS });
      const logs = join(dataFolder, "log");
      writeEnvFile(envFile, { ...env, WEIR_URL: url, WEIR_WORKERS_URL: workersUrl }, overridden);
      const startAnyDemo = async (): Promise<void> => {
        if (isDemo)
          await startDemo(
            { dataFolder, journal, supervisor, progress },
            { ...env, WEIR_URL: url, WEIR_TOKEN: token },
          );
      };
      await startAnyDemo();
      const facts: PanelFacts = {
        command: pasteableCommand(),
        demoCommand: demoCommand(),
        isDemo,
        url,
        hasConsole: config.console.enabled,
        workersUrl,
        token,
        tokenLife: "24 hours",
        oneCopy: eventLog.kind === "kafka" && !hasBrokers,
        problems,
        resetFolder: external.length === 0 ? dataFolder : undefined,
        logs,
        envFile,
      };
      const hasExternalDatabase = external.some(({ name }) => name === "PostgreSQL");
      const isProduction =
        process.env["NODE_ENV"] === "production" &&
        (hasExternalDatabase || Boolean(process.env["DATABASE_URL"]));
      write(isProduction ? productionPanel(facts, hasExternalDatabase) : panel(facts));
      if (watches)
        await watchSources({
          supervisor,
          progress,
          journal,
          async startWeir() {
            for (const problem of await startAgain()) progress.say(problem);
            await startAnyDemo();
          },
        });
      if (!supervisor.signal.aborted) await once(supervisor.signal, "abort");
      supervisor.signal.throwIfAborted();
    } catch (error) {
      report(error);
    } finally {
      lock.markStopping();
      rmSync(envFile, { force: true });
      await supervisor.stop();
      journal.remove();
    }
  } finally {
    lock.release();
  }
}

/** The ports that the settings assign to the server and workers. */
function namedPorts({ http, workers }: Config, port: number): NamedPort[] {
  const { metricsPort, processes } = http;
  const metrics =
    metricsPort === undefined || metricsPort === 0
      ? []
      : Array.from({ length: processes }, (_, index) => metricsPort + index);
  return [
    ["WEIR_PORT", port],
    ...(workers.port ? [["WEIR_WORKERS_PORT", workers.port] as const] : []),
    ...metrics.map((each) => ["WEIR_METRICS_PORT", each] as const),
  ];
}

/** Prints the error, unless it only signals a requested shutdown. */
function report(error: unknown): void {
  if (error instanceof Stopped) return;
  process.stderr.write(`\n${error instanceof Error ? error.message : String(error)}\n\n`);
  process.exitCode = 1;
}

/** Acquires the lock, and waits for it if its owner is shutting down. */
async function takeLock(file: string, url: string): Promise<Lock> {
  const overdue = limitWait({ timeoutMs: OTHER_STOPPING_MS });
  for (;;) {
    const lock = acquireLock(file, url);
    if ("release" in lock) return lock;
    if (!lock.stopping || overdue(lock.pid) !== undefined)
      throw new Error(`Weir is already running from this folder, at ${lock.url} (process ${lock.pid}).`);
    await sleep(100);
    supervisor.signal.throwIfAborted();
  }
}
