import { join } from "node:path";
import { expect, test } from "vitest";

import { sql } from "../server/dead-letters/poison.ts";
import { startDemo } from "./demo.ts";
import { read } from "./files.ts";

const BUF_CURL = read("../docs/operating/runbook.md").match(/(?<=^```sh\n)buf curl [^]*?(?=^```)/gm)!;
const BIN = join(import.meta.dirname, "../../node_modules/.bin");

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
