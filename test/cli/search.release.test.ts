import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { create, toBinary } from "@bufbuild/protobuf";
import { Code, type HandlerContext, type ServiceImpl } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { SearchEventsResponseSchema, SearchService } from "#gen/weir/v1/search_pb.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { transaction } from "#postgres/db/tx.ts";

import { cloudEvent } from "../../sdk/index.ts";
import { toConnectError } from "../../server/rpc/errors.ts";
import { openDatabase, sketchEvent } from "../support/postgres/fixture.ts";
import { type FaultProxy, startFaultProxy } from "../support/sdk/fault-proxy.ts";
import { createToken, startRpcServer } from "../support/rpc-server.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { type Run, type Running, runWithEnv, startCommand } from "../support/cli/command.ts";

const COUNT = 2_000;
/** An eighth of an export, which is several messages. */
const PART_BYTES = 5_000_000;
/** 20 KB payloads make an export large enough to interrupt. The type alternates. */
const EVENTS: readonly StoredEvent[] = Array.from({ length: COUNT }, (_, index) =>
  sketchEvent({
    id: `e${index}`,
    source: "/cli",
    type: index % 2 === 0 ? "com.acme.even" : "com.acme.odd",
    time: new Date(Date.now() - 3_600_000 + index * 100).toISOString(),
    datacontenttype: "application/json",
    data: new TextEncoder().encode(`{"n":${index},\n"pad":"${"x".repeat(20_000)}"}`),
    offset: BigInt(index),
  }),
);

let weir: Weir;
let proxy: FaultProxy;
let token: string;
beforeAll(async () => {
  weir = await startWeir();
  proxy = await startFaultProxy(weir.baseUrl);
  token = await weir.token({ scope: "events.read" });
  await using database = openDatabase(weir.databaseUrl);
  for (let at = 0; at < COUNT; at += 200)
    await transaction(database, (tx) => insertEvents(tx, EVENTS.slice(at, at + 200)));
}, 60_000);
afterAll(async () => {
  await proxy[Symbol.asyncDispose]();
  await weir[Symbol.asyncDispose]();
});

function start(...args: readonly string[]): Running {
  return startCommand(args, { cwd: tmpdir(), env: { WEIR_URL: proxy.baseUrl, WEIR_TOKEN: token } });
}

const weirRun = (...args: readonly string[]): Promise<Run> =>
  runWithEnv({ WEIR_URL: weir.baseUrl, WEIR_TOKEN: token }, args);

interface Line {
  readonly id: string;
  readonly type: string;
  readonly data_base64?: string;
}

const linesOf = ({ stdout }: Pick<Run, "stdout">): Line[] =>
  stdout.split("\n").flatMap((line) => (line === "" ? [] : [JSON.parse(line) as Line]));
const idsOf = (run: Pick<Run, "stdout">): string[] => linesOf(run).map(({ id }) => id);
const newestFirst = EVENTS.map(({ event }) => event.id).toReversed();

async function openStreams(): Promise<number> {
  const page = await weir.metrics();
  return Number(/^weir_streams_active (\d+)/m.exec(page)?.[1] ?? 0);
}

describe("weir search", () => {
  test("prints matches as CloudEvents without data, newest first, across pages", async () => {
    const run = await weirRun("search", "type = com.acme.even", "--limit", "601");
    expect(run).toMatchObject({ code: 0, stderr: "" });
    expect(idsOf(run)).toEqual(newestFirst.filter((id) => Number(id.slice(1)) % 2 === 0).slice(0, 601));
    expect(linesOf(run)[0]).toMatchObject({ specversion: "1.0", source: "/cli", type: "com.acme.even" });
    expect(linesOf(run)[0]).not.toHaveProperty("data_base64");
    expect(idsOf(await weirRun("search", "--oldest", "--limit", "2"))).toEqual(["e0", "e1"]);
    const limited = await weirRun("search");
    expect(idsOf(limited)).toHaveLength(50);
    expect(limited).toMatchObject({ code: 0, stderr: expect.stringContaining("raise --limit") as string });
    expect(await weirRun("search", "id = none")).toEqual({ code: 0, stdout: "", stderr: "" });
  });

  test("reports every error in the filter, and invalid arguments", async () => {
    const { code, stderr, stdout } = await weirRun("search", 'typ = "a" severity = BAD');
    expect([code, stdout]).toEqual([2, ""]);
    expect(stderr).toMatch(/filter: At 0: .*Did you mean type\?.*\n.*filter: At 21: .*BAD/);
    for (const args of [["a", "b"], ["--limit", "0"], ["--limit", "x"], ["--nothing"]]) {
      expect(await weirRun("search", ...args)).toMatchObject({ code: 2, stdout: "" });
    }
    const refused = await weirRun("search", "--token", await weir.token({ scope: "events.write" }));
    expect(refused).toMatchObject({ code: 3, stderr: expect.stringContaining("events.read") as string });
  });
});

test("an internal error exits with 70", async () => {
  const impossible = create(SearchEventsResponseSchema, { events: [{ cloudEvent: { id: "" } }] });
  const server = createServer((_, response) => {
    response
      .setHeader("content-type", "application/proto")
      .end(toBinary(SearchEventsResponseSchema, impossible));
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const run = await start("search", "--url", url).ended;
  expect(run).toMatchObject({ code: 70, stdout: "", stderr: expect.stringMatching(/^TypeError/) as string });
});

describe("weir export", () => {
  const base64Note: unknown = expect.stringMatching(
    /^[\d,]+ (events have their|event has its) text in data_base64.*\n$/,
  );

  /** Creates a folder in which exports, oldest first, are redirected to a file by a line of sh. */
  function makeFolder(): {
    readonly start: (shell: string, ...args: readonly string[]) => Running;
    readonly ids: () => string[];
  } {
    const cwd = mkdtempSync(join(tmpdir(), "weir-cli-"));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    const env = { WEIR_URL: proxy.baseUrl, WEIR_TOKEN: token };
    return {
      start: (shell, ...args) => startCommand(["export", "--oldest", ...args], { cwd, env, shell }),
      ids: () => idsOf({ stdout: readFileSync(join(cwd, "events.jsonl"), "utf8") }),
    };
  }

  test("writes readable JSON, and CSV with a header even if nothing matches", async () => {
    const run = (format: string, filter: string) => weirRun("export", "--format", format, filter);
    expect(JSON.parse((await run("readable", "id = e7")).stdout)).toMatchObject({ id: "e7" });
    expect((await run("csv", "id = e7")).stdout).toMatch(/^\ufeffid,source,.*\r\ne7,.*\r\n$/s);
    expect((await run("csv", "id = none")).stdout).toMatch(/^\ufeffid,source,.*\r\n$/);
  });

  test("writes every event once, with its data byte for byte, across broken connections", async () => {
    const running = start("export");
    for (let cuts = 0; cuts < 3; cuts++) {
      await proxy.stallAfter(PART_BYTES);
      proxy.cut();
      await expect.poll(openStreams).toBe(0);
      proxy.resume();
    }
    const run = await running.ended;
    expect(run).toMatchObject({ code: 0, stderr: base64Note });
    expect(idsOf(run)).toEqual(newestFirst);
    const hash = (bytes: Uint8Array): string => createHash("sha256").update(bytes).digest("hex");
    expect(linesOf(run).map((line) => hash(Buffer.from(line.data_base64 ?? "", "base64")))).toEqual(
      EVENTS.toReversed().map(({ event }) => hash(event.data!.bytes)),
    );
  }, 60_000);

  test("explains how to resume when interrupted, and resumes into a file without gaps or duplicates", async () => {
    const folder = makeFolder();
    const running = folder.start('exec "$@" > events.jsonl', "type = com.acme.*");
    await proxy.stallAfter(PART_BYTES);
    await expect.poll(() => folder.ids().length).toBeGreaterThan(0);
    running.kill("SIGINT");
    const first = await running.ended;
    proxy.resume();
    expect(first.code).toBe(3);
    expect(folder.ids().length).toBeLessThan(COUNT);
    const resume = /--resume (\S+) >> FILE\n$/.exec(first.stderr)![1]!;
    const rest = await folder.start('exec "$@" >> events.jsonl', "--resume", resume, '(type:"com.acme.*")')
      .ended;
    expect(rest).toMatchObject({ code: 0, stderr: base64Note });
    expect(folder.ids()).toEqual(newestFirst.toReversed());
  }, 60_000);

  test("writes nothing between the events on a terminal", async () => {
    const env = { WEIR_URL: proxy.baseUrl, WEIR_TOKEN: token };
    const running = startCommand(["export", "id = e7"], { cwd: tmpdir(), env, isOnTerminal: true });
    await expect.poll(() => running.written, { timeout: 60_000 }).toContain("written.");
    running.type("");
    expect((await running.ended).stdout).toMatch(
      /^\{.*\}\r\n.*--format readable\.\r\n1 event written\.\r\n$/,
    );
  });

  test("stops on a signal even if the reader has stalled, and resumes without gaps", async () => {
    const running = start("export");
    await expect.poll(() => running.written.length, { timeout: 60_000 }).toBeGreaterThan(10_000_000);
    running.stall();
    await expect.poll(() => running.unread).toBeGreaterThan(0);
    running.kill("SIGINT");
    const { code, stdout, stderr } = await running.ended;
    expect(code).toBe(3);
    const whole = idsOf({ stdout: stdout.slice(0, stdout.lastIndexOf("\n")) });
    const rest = await start("export", "--resume", /--resume (\S+) >> FILE/.exec(stderr)![1]!).ended;
    expect(new Set([...whole, ...idsOf(rest)])).toEqual(new Set(newestFirst));
  }, 60_000);

  test("explains how to resume after a full disk, and the file then has every event once, in whole lines", async () => {
    const folder = makeFolder();
    // 10 MB, or 20 MB if sh counts in kilobytes.
    const first = await folder.start('ulimit -f 20000; exec "$@" > events.jsonl').ended;
    expect(first.code).toBe(3);
    expect(first.stderr).toContain("Cannot write to standard output: EFBIG");
    const [, resume = ""] = /--resume (\S+) >> FILE/.exec(first.stderr) ?? [];
    const rest = await folder.start('exec "$@" >> events.jsonl', "--resume", resume).ended;
    expect(rest).toMatchObject({ code: 0, stderr: base64Note });
    expect(folder.ids()).toEqual(newestFirst.toReversed());
  }, 60_000);

  /** Starts an export from a server with this handler. */
  async function startFrom(
    handler: ServiceImpl<typeof SearchService>["exportEvents"],
    ...args: readonly string[]
  ): Promise<Running> {
    const server = await startRpcServer({
      routes: (router) => void router.service(SearchService, { exportEvents: handler }),
    });
    onTestFinished(() => server[Symbol.asyncDispose]());
    return start("export", "--url", server.url, "--token", await createToken("events.read"), ...args);
  }

  test("in a pipe, resumes from before anything that the reader may have missed", async () => {
    const event = cloudEvent({ id: "1", source: "/cli", type: "t", time: new Date() });
    async function* handler(_: unknown, { signal }: HandlerContext) {
      yield { events: [{ cloudEvent: event }], nextPageToken: "after" };
      await once(signal, "abort");
    }
    const running = await startFrom(handler, "--resume", "before");
    await expect.poll(() => running.written, { timeout: 60_000 }).toContain("\n");
    running.kill("SIGINT");
    const { code, stderr } = await running.ended;
    expect(code).toBe(3);
    expect(stderr).toMatch(
      /^Interrupted after 1 event\. .* --resume before >> FILE\nThe last lines will be repeated/,
    );
  });

  test("does not retry a query timeout", async () => {
    let calls = 0;
    const running = await startFrom(() => {
      calls += 1;
      throw toConnectError({ code: Code.DeadlineExceeded, reason: "QUERY_TIMEOUT", message: "Narrow it." });
    });
    expect(await running.ended).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("Narrow it.") as string,
    });
    expect(calls).toBe(1);
  });

  test("reports an invalid filter or resume token", async () => {
    expect(await weirRun("export", "type =")).toMatchObject({ code: 2, stdout: "" });
    const refused = await weirRun("export", "--resume", "made-up");
    expect(refused).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("page_token: The page token") as string,
    });
  });
});

test("get says how to read text that it prints in base64", async () => {
  const run = await weirRun("get", "/cli", "e1");
  expect(run.code).toBe(0);
  expect(linesOf(run)).toMatchObject([{ id: "e1", data_base64: expect.any(String) as string }]);
  expect(run.stderr).toContain("jq -r .data_base64 | base64 -d");
});
