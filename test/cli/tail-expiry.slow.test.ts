import { tmpdir } from "node:os";
import { expect, test } from "vitest";

import { openTail, useTails } from "../server/tail/tailing.ts";
import { type Running, startCommand } from "./command.ts";

const suite = useTails();

function start(token: string, cursor: string): Running {
  const env = { WEIR_URL: suite.weir.baseUrl, WEIR_TOKEN: token };
  return startCommand(["tail", "source = /expiring", "--cursor", cursor], { cwd: tmpdir(), env });
}

const idsOf = ({ written }: Running): string[] =>
  written.split("\n").flatMap((line) => (line === "" ? [] : [(JSON.parse(line) as { id: string }).id]));

test("prints the cursor to resume from when its token expires", async () => {
  await using now = await openTail(suite.clients);
  const running = start(await suite.weir.token({ lifetime: "20s" }), now.cursor);
  await suite.store({ source: "/expiring", id: "1" });
  await expect.poll(() => idsOf(running), { timeout: 60_000 }).toEqual(["1"]);
  const { code, stderr } = await running.ended;
  expect(code).toBe(3);
  await suite.store({ source: "/expiring", id: "2" });
  const again = start(suite.token, /To resume.*--cursor (\S+)/.exec(stderr)![1]!);
  await expect.poll(() => idsOf(again), { timeout: 60_000 }).toEqual(["1", "2"]);
  again.kill("SIGTERM");
  await again.ended;
}, 180_000);
