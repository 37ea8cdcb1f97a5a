import { globSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

import { ConsumerAdminService } from "#gen/weir/admin/v1/consumer_pb.ts";
import { DeadLetterAdminService } from "#gen/weir/admin/v1/dead_letter_pb.ts";

import { sql } from "../support/server/poison.ts";
import { startDemo } from "./demo.ts";
import { read } from "./files.ts";

const [DEFINITION, ...CALLS] = read("../docs/operating/buf-curl.md").match(/^call\b.*/gm)!;
const MODULES = join(import.meta.dirname, "../../node_modules");
/** npm's wrapper of buf would start Node.js for every call. */
const [BIN = join(MODULES, ".bin")] = globSync(join(MODULES, `@bufbuild/buf-${process.platform}-*/bin`));

test("the page on buf curl shows every method for consumer groups and dead letters", () => {
  const methods = [...ConsumerAdminService.methods, ...DeadLetterAdminService.methods];
  const shown = CALLS.filter((line) => line.includes("Admin ")).map((line) => line.split(" ")[2]);
  expect(new Set(shown)).toEqual(new Set(methods.map(({ name }) => name)));
});

test("the buf curl calls run in order, and get a dead letter's event stored", async () => {
  // Without the redrive role, the redrive stays open for the calls that control it.
  await using demo = await startDemo({ WEIR_WORKER_ROLES: "persist,maintain" });
  const { weir } = demo;
  await sql(
    weir,
    `create function reject() returns trigger language plpgsql as 'begin raise data_exception; end';
     create trigger reject before insert on events.event for each row execute function reject()`,
  );
  await demo.cli(..."publish --source /shop --type order.placed --id rejected --wait".split(" "));
  const listed = async (...args: string[]): Promise<string> => (await demo.cli(...args)).stdout;
  await expect.poll(() => listed("dead-letters", "list"), { timeout: 30_000 }).toContain("UNPERSISTABLE");
  await sql(weir, "drop trigger reject on events.event");

  const call = (line: string) =>
    demo.shell(`PATH="${BIN}:$PATH"; ${DEFINITION}; ${line.replaceAll("weir.persist.v1", weir.group)}`);
  const responses: unknown[] = [];
  let lastName = "";
  for (const line of CALLS) {
    const run = await call(line.replace(/\w+\/ID/, lastName));
    expect({ line, ...run }).toMatchObject({ line, code: 0, stderr: "" });
    // Of a stream, the first message.
    responses.push(JSON.parse(run.stdout.split(/(?<=^})\n/m)[0]!));
    lastName = /"name":\s*"(.*?)"/.exec(run.stdout)?.[1] ?? "";
  }
  const changedTo = (state: string) => ({
    changed: true,
    consumer: { desiredState: `DESIRED_STATE_${state}` },
  });
  const redrive = (state: string) => ({ redrive: { state: `REDRIVE_STATE_${state}` } });
  expect(responses).toMatchObject([
    {
      findings: expect.arrayContaining([
        expect.objectContaining({ code: "DEAD_LETTERS_UNRESOLVED" }),
      ]) as unknown,
    },
    { event: { name: "events/%2Fshop:order-1" } },
    {},
    { recovery: { dryRun: true } },
    { recovery: { state: "RECOVERY_STATE_RUNNING" } },
    { recoveries: [{ selection: { finishedSince: "2026-01-01T09:30:00Z" } }] },
    { group: weir.group },
    { subscription: { state: "SUBSCRIPTION_STATE_PAUSED" } },
    { subscription: { state: "SUBSCRIPTION_STATE_ACTIVE" } },
    { consumers: [{ generation: "1" }] },
    { consumer: { desiredState: "DESIRED_STATE_RUNNING", members: [{}], partitions: [{}, {}, {}] } },
    changedTo("PAUSED"),
    { total: "2" },
    { deadLetters: [{ reason: "UNPERSISTABLE" }, { reason: "UNKNOWN_MODE" }] },
    { deadLetter: { reason: "UNPERSISTABLE" } },
    changedTo("RUNNING"),
    { published: 1 },
    { resolved: "1" },
    redrive("RUNNING"),
    { redrives: [{ maxPerSecond: 100 }] },
    ...["RUNNING", "PAUSED", "RUNNING", "CANCELLED"].map(redrive),
    {
      dryRun: true,
      seeks: [{ summary: expect.stringMatching(/^Partition 0 resumes at offset 0/) as string }, {}, {}],
    },
    { seeks: expect.arrayContaining([expect.objectContaining({ partition: 1 })]) as unknown },
    { consumer: { generation: "2" } },
    changedTo("STOPPED"),
    { dryRun: true, cleared: expect.arrayContaining([expect.objectContaining({ partition: 1 })]) as unknown },
    changedTo("RUNNING"),
  ]);
  const { stderr } = await call(
    `call admin.v1.ConsumerAdmin RestartConsumer '{"name": "consumers/weir.persist.v1"}'`,
  );
  expect(JSON.parse(stderr)).toMatchObject({ message: expect.stringContaining('"earliest": {}') as string });
  await expect.poll(() => listed("search", "id = rejected"), { timeout: 30_000 }).toContain("order.placed");
}, 120_000);
