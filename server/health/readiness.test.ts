import { afterAll, describe, expect, it } from "vitest";
import { type Logger, type LogFields } from "#runtime/log.ts";
import { type Probe } from "#runtime/service.ts";
import { createReadiness, isServing, type Readiness } from "./readiness.ts";

const INGEST = "weir.v1.IngestService";
const SEARCH = "weir.v1.SearchService";

const stack = new AsyncDisposableStack();
afterAll(() => stack.disposeAsync());

interface Setup {
  readonly readiness: Readiness;
  readonly stop: AbortController;
  readonly lines: (LogFields | undefined)[];
}

async function watch(kafka: Probe, postgresql: Probe, note?: string): Promise<Setup> {
  const lines: (LogFields | undefined)[] = [];
  const line = (_: string, fields?: LogFields): void => void lines.push(fields);
  const stop = new AbortController();
  const readiness = createReadiness({
    dependencies: { kafka, postgresql },
    services: { [INGEST]: ["kafka"], [SEARCH]: ["postgresql"] },
    notes: { kafka: () => note },
    stopping: stop.signal,
    log: { info: line, warn: line } as Logger,
  });
  const end = new AbortController();
  const done = readiness.run(end.signal);
  stack.defer(() => done);
  stack.defer(() => end.abort());
  await readiness.ready;
  return { readiness, stop, lines };
}

const healthy: Probe = () => undefined;

describe("readiness", () => {
  it("is ready while every dependency is available", async () => {
    const { readiness } = await watch(healthy, async () => undefined, "one replica");
    expect(readiness.report).toEqual({
      status: "ready",
      services: {
        [INGEST]: { ready: true, dependencies: ["kafka"], reasons: [] },
        [SEARCH]: { ready: true, dependencies: ["postgresql"], reasons: [] },
      },
      dependencies: { kafka: { ready: true, note: "one replica" }, postgresql: { ready: true } },
    });
    expect(isServing(readiness.report)).toBe(true);
  });

  it("is not ready before the first probe", () => {
    const readiness = createReadiness({
      dependencies: { kafka: healthy },
      services: { [INGEST]: ["kafka"] },
      stopping: new AbortController().signal,
      log: {} as Logger,
    });
    expect(readiness.of(INGEST)).toEqual({
      ready: false,
      dependencies: ["kafka"],
      reasons: ["kafka: not checked yet"],
    });
  });

  it("keeps ingest ready while only PostgreSQL is unavailable", async () => {
    const { readiness } = await watch(healthy, () => "connection refused");
    expect(readiness.of(INGEST)?.ready).toBe(true);
    expect(readiness.of(SEARCH)).toMatchObject({ ready: false, reasons: ["postgresql: connection refused"] });
    expect(readiness.report.status).toBe("partial");
    expect(isServing(readiness.report)).toBe(true);
  });

  it("treats a probe that throws as an unavailable dependency", async () => {
    const { readiness } = await watch(
      () => Promise.reject(new Error("no broker")),
      () => {
        throw new Error("no database");
      },
    );
    expect(readiness.report).toMatchObject({
      status: "not_ready",
      dependencies: { kafka: { reason: "no broker" }, postgresql: { reason: "no database" } },
    });
    expect(isServing(readiness.report)).toBe(false);
  });

  it.concurrent("times out a probe that hangs", async ({ expect }) => {
    const { readiness } = await watch(healthy, () => new Promise(() => undefined));
    expect(readiness.of(SEARCH)?.reasons).toEqual(["postgresql: did not respond within 3 s"]);
  });

  it.concurrent("notices an outage and a recovery, notifies waiters, and logs each change once", async ({
    expect,
  }) => {
    let reason: string | undefined;
    const { readiness, lines } = await watch(() => reason, healthy);
    const idle = new AbortController();
    const gone = readiness.changed(idle.signal);
    reason = "down";
    await gone;
    expect(readiness.of(INGEST)?.reasons).toEqual(["kafka: down"]);
    const back = readiness.changed(idle.signal);
    reason = undefined;
    await back;
    expect(readiness.of(INGEST)?.ready).toBe(true);
    expect(lines.filter((fields) => fields?.["dependency"] === "kafka")).toEqual([
      { dependency: "kafka" },
      { dependency: "kafka", reason: "down" },
      { dependency: "kafka" },
    ]);
  });

  it("fails at once when the process begins to stop", async () => {
    const { readiness, stop } = await watch(healthy, healthy);
    const changed = readiness.changed(new AbortController().signal);
    stop.abort();
    await changed;
    expect(readiness.of(INGEST)).toMatchObject({ ready: false, reasons: ["the process is stopping"] });
    expect(readiness.report.status).toBe("stopping");
    expect(isServing(readiness.report)).toBe(false);
  });

  it("releases a waiter whose signal is aborted", async () => {
    const { readiness } = await watch(healthy, healthy);
    await expect(readiness.changed(AbortSignal.abort())).resolves.toBeUndefined();
  });

  it.each(["", "weir.v1.Nothing", "toString", "__proto__"])("does not know the service %j", async (name) => {
    const { readiness } = await watch(healthy, healthy);
    expect(readiness.of(name)).toBeUndefined();
  });
});
