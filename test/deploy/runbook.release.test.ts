import { expect, test } from "vitest";

import { sql } from "../support/server/poison.ts";
import { startDemo } from "./demo.ts";
import { read } from "./files.ts";

// test/docs/consumers.slow.test.ts runs this section.
const RUNBOOK = read("../docs/operating/runbook.md").replace(
  /^## A handler did the wrong thing[^]*?^## /m,
  "",
);
const CONSUMER_GROUPS = read("../docs/operating/consumer-groups.md");
const BLOCKS = [...(RUNBOOK + CONSUMER_GROUPS).matchAll(/^```(sh|sql)\n([^]*?)^```/gm)];
/** The commands that ask for confirmation on a terminal. */
const ASKS = /^weir (consumers restart|outbox requeue) (?!.*--dry-run)/;

test("the commands and SQL of the runbook and the page on consumer groups run as written, in order", async () => {
  await using demo = await startDemo();
  const { weir } = demo;

  const ran = { sh: 0, sql: 0 };
  for (const [, language, text] of BLOCKS) {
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
