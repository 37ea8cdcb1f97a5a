import { join } from "node:path";
import { expect, test } from "vitest";

import { sql } from "../server/dead-letters/poison.ts";
import { startDemo } from "./demo.ts";
import { read } from "./files.ts";

const BLOCKS = [...read("../docs/operations.md").matchAll(/^```(sh|sql)\n([^]*?)^```/gm)];
const BUF_CURL = BLOCKS.map(([, , text]) => text!).filter((text) => text.startsWith("buf curl "));
const BIN = join(import.meta.dirname, "../../node_modules/.bin");
/** The commands that ask for confirmation on a terminal. */
const ASKS = /^weir (consumers restart|outbox requeue) (?!.*--plan)/;

test("the runbook's commands and SQL run as written, in order", async () => {
  await using demo = await startDemo();
  const { weir } = demo;

  const ran = { sh: 0, sql: 0 };
  for (const [, language, text] of BLOCKS) {
    if (BUF_CURL.includes(text!)) continue;
    const own = text!.replaceAll("weir.persist.v1", weir.group).replaceAll("weir.events.v1", weir.topic);
    if (language === "sql") {
      await sql(weir, own);
      ran.sql += 1;
      continue;
    }
    for (const line of own.split("\n").filter((each) => each !== "" && !each.startsWith("export "))) {
      const { code, stdout, stderr } = await demo.shell(ASKS.test(line) ? `${line} --yes` : line);
      // The demo has a dead letter and a poisoned entry, which the status may report as problems.
      const isOk = code === 0 || (line === "weir status" && code === 1);
      expect({ line, isOk, stdout, stderr }).toMatchObject({ isOk: true });
      expect(stdout).not.toContain('"code":"not_found"');
      ran.sh += 1;
    }
  }
  expect(ran.sh).toBeGreaterThan(25);
  expect(ran.sql).toBeGreaterThan(3);
}, 240_000);

test("the five buf curl calls pause the group, find a dead letter, resume, and get its event stored", async () => {
  await using demo = await startDemo();
  const { weir } = demo;
  await sql(
    weir,
    `create function reject() returns trigger language plpgsql as 'begin raise data_exception; end';
     create trigger reject before insert on events.event for each row execute function reject()`,
  );
  await demo.shell("weir publish --source /shop --type order.placed --id rejected --wait");
  const listed = async (command: string): Promise<string> => (await demo.shell(command)).stdout;
  await expect.poll(() => listed("weir dead-letters list"), { timeout: 30_000 }).toContain("UNPERSISTABLE");
  await sql(weir, "drop trigger reject on events.event");

  const responses: unknown[] = [];
  for (const text of BUF_CURL) {
    const run = await demo.shell(`PATH="${BIN}:$PATH"; ${text.replaceAll("weir.persist.v1", weir.group)}`);
    expect(run).toMatchObject({ code: 0 });
    responses.push(JSON.parse(run.stdout));
  }
  expect(responses).toMatchObject([
    { consumer: { desiredState: "DESIRED_STATE_RUNNING", members: [{}], partitions: [{}, {}, {}] } },
    { changed: true, consumer: { desiredState: "DESIRED_STATE_PAUSED" } },
    { deadLetters: [{ reason: "UNPERSISTABLE" }, { reason: "UNKNOWN_MODE" }] },
    { changed: true, consumer: { desiredState: "DESIRED_STATE_RUNNING" } },
    { published: 1 },
  ]);
  await expect
    .poll(() => listed("weir search 'id = rejected'"), { timeout: 30_000 })
    .toContain("order.placed");
}, 120_000);
