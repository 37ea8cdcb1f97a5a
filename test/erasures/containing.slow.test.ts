import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { afterAll, beforeAll, expect, test } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";
import { transaction } from "#postgres/db/tx.ts";
import { keepEvents } from "#postgres/retention/kept-events.ts";

import { type Child } from "../../dev/process/child.ts";
import { runInProcess, startCommand } from "../support/cli/command.ts";
import { type DeliveryFixture, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { type Clients, rejectionOf } from "../support/server/clients.ts";
import { publish, sql } from "../support/server/poison.ts";
import { eraseContaining, expectSpellingsErased } from "../support/erasures/containing-cases.ts";
import { textOf, until } from "../support/erasures/fixture.ts";

let fixture: DeliveryFixture;
let clients: Clients;
let worker: Child;

beforeAll(async () => {
  fixture = await startDeliveryFixture({ workers: false });
  ({ clients } = fixture);
  worker = await fixture.weir.startWorker();
});
afterAll(() => fixture[Symbol.asyncDispose]());

const withServer = async (args: readonly string[]) => [
  ...args,
  "--url",
  fixture.weir.baseUrl,
  "--token",
  await fixture.weir.token(),
];
const weir = async (...args: readonly string[]) => runInProcess(await withServer(args));

test("it erases a text however it is written, and spares longer addresses", () =>
  expectSpellingsErased(fixture));

test("it covers dead letters and kept events, and then the text is nowhere", async () => {
  const text = `marker${randomUUID().replaceAll("-", "")}`;
  const pull = await fixture.pull();
  const time = new Date().toISOString();
  await pull.publish({ id: "held", time, subject: text.toUpperCase() });
  await using db = openDatabase(fixture.weir.databaseUrl);
  const key = { occurredAt: BigInt(Date.parse(time)) * 1_000n, source: pull.source, eventId: "held" };
  await transaction(db, (tx) => keepEvents(tx, createEventStore(db), [key]));
  await db.pool.query("delete from events.event where id = 'held'");
  await publish(fixture.weir, [
    { value: Buffer.from(`{"padding":"${"x".repeat(5_000)}","url":"?to=%22${text.toUpperCase()}%22`) },
    { value: Buffer.from("no event"), headers: [["ce_actor", text.toUpperCase()]] },
    { value: Buffer.from(`a${text.toUpperCase()}`) },
    { value: Buffer.from([0x1f, 0x8b, 0xff]) },
  ]);
  const deadLetters = async () => (await clients.deadLetters.listDeadLetters({})).deadLetters;
  await until(async () => (await deadLetters()).length === 4);

  const counts = { events: 1n, deadLetters: 2n, unexaminedDeadLetters: 1n };
  const plan = await eraseContaining(clients, { text, filter: `id != ${text} OR offset >= 0` }, true);
  expect(plan).toMatchObject({ counts, examples: [formatEventName(pull.source, "held")] });
  expect(await deadLetters()).toHaveLength(4);
  const erasure = await eraseContaining(clients, { text });
  expect(erasure.counts).toMatchObject({ ...counts, cancelledDeliveries: 1n });
  expect(await deadLetters()).toHaveLength(2);

  await rejectionOf(clients.erasures.startErasure({ containing: { text, filter: `${text} = (` } }));
  const { erasures } = await clients.erasures.listErasures({});
  expect(erasures.map(({ name }) => name)).toContain(erasure.name);
  expect(erasures.filter(({ dryRun }) => dryRun)).toEqual([]);
  const audited = await sql(fixture.weir, "select * from admin.audit_entry");
  expect(textOf(audited)).toContain(erasure.name);
  const logs = [fixture.weir.server, worker].map(({ logFile }) => readFileSync(logFile, "utf8"));
  const kept = [plan, erasure, audited, logs, await sql(fixture.weir, "select * from admin.erasure")];
  expect(kept.map(textOf).filter((each) => each.includes(text))).toEqual([]);
});

test("it erases nothing if the expected count is wrong, and otherwise takes several steps", async () => {
  const pull = await fixture.pull({}, { filter: "id = none" });
  await pull.publish(
    ...Array.from({ length: 600 }, (_, id) => ({ id: `${id}`, subject: id % 6 ? "Erin" : "x" })),
  );
  const args = ["erase", "--containing", "erin", `source = "${pull.source}"`];

  const refused = await weir(...args, "--yes", "--expected-count", "499");
  expect(refused.code).toBe(1);
  expect(refused.stdout).toMatch(
    /state +cancelled[^]*Nothing was erased. The number of matching events is 500\./,
  );
  const planned = await weir(...args);
  expect(planned).toMatchObject({ code: 0, stderr: expect.stringContaining("Add --yes") as string });
  expect(planned.stdout).toMatch(
    /read +600 events\nevents +500\n[^]*The first events:\n( {2}events\/.*\n){10}$/,
  );

  const fromInput = await withServer([...args.with(2, "-"), "--yes", "--expected-count", "500"]);
  const done = await startCommand(fromInput, { cwd: tmpdir(), env: {}, input: "erin\r\n" }).ended;
  expect(done.stdout).toMatch(/state +completed\n[^]*\nevents +500\n/);
  expect(done.stderr).not.toContain("A filter is exact");
  expect((await clients.search.searchEvents({ filter: "subject = Erin" })).events).toEqual([]);
});

test.each([
  [{ containing: { text: " lou " } }, "at least 4 characters"],
  [{ containing: { text: "zoe\u0308" } }, "at least 4 characters"],
  [{ containing: { text: "😀😀" } }, "at least 4 characters"],
  [{ containing: { filter: "id = 1" } }, "at least 4 characters"],
  [{ containing: { text: "x".repeat(1_025) } }, "at most 1024 characters"],
  [{ containing: { text: "lou@example.com\nkim@example.com" } }, "several lines"],
  [{ containing: { text: "frank" }, filter: "id = 1" }, "leave filter empty"],
  [{ containing: { text: "frank", filter: "id = (" } }, "containing.filter"],
])("an invalid request starts nothing: %#", async (request, message) => {
  expect(textOf(await rejectionOf(clients.erasures.startErasure({ ...request, dryRun: false })))).toContain(
    message,
  );
});

test("a filter's erasure says what it can miss", async () => {
  for (const flags of [[], ["--yes"]])
    expect((await weir("erase", "subject = nobody", ...flags)).stderr).toMatch(/can miss .* --containing/);
  expect(await weir("erase")).toMatchObject({ code: 2 });
  expect(await weir("erase", "-", "--containing", "-")).toMatchObject({ code: 2 });
});

test.each([
  [["--containing", "Anna", "Smith"], "would be a filter"],
  [["--containing", "lou@example.com", "kim@example.com"], "would be a filter"],
  [["--containing", "lou@example.com", "--containing", "kim@example.com"], "Give --containing once"],
])("the CLI does not guess what %j means", async (args, message) => {
  expect(await weir("erase", ...args, "--yes")).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(message) as string,
  });
});

// Last, because it stops the worker.
test("a dry run shows that it is counting, and forgets its text when it is cancelled", async () => {
  await worker.stop();
  const { erasure } = await clients.erasures.startErasure({ containing: { text: "frank" } });
  expect(erasure).toMatchObject({ state: ErasureState.RUNNING, dryRun: true, counting: true });
  expect((await weir("erasures")).stdout).toMatch(new RegExp(`${erasure!.name} +dry run`));
  await clients.erasures.cancelErasure({ name: erasure!.name });
  expect(await sql(fixture.weir, "select from admin.erasure where filter is not null")).toEqual([]);
});
