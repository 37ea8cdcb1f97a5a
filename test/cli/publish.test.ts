import { tmpdir } from "node:os";
import { expect, test } from "vitest";

import { untilConsuming } from "../sdk/running-consumer.ts";
import { startWeir } from "../support/weir.ts";
import { startCommand } from "./command.ts";

test("--wait says that a conflict will never be stored, if the token may read the journey", async () => {
  await using weir = await startWeir({ workers: true });
  await untilConsuming(weir);
  const event = ["--source", "/shop", "--type", "t", "--id", "1", "--time", new Date().toISOString()];
  const publish = async (data: string, scope: string) => {
    const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token({ scope }) };
    return startCommand(["publish", ...event, "--data", data, "--wait"], { cwd: tmpdir(), env }).ended;
  };
  const stdout = "events/%2Fshop:1\n";
  expect(await publish("1", "events.write")).toEqual({ code: 0, stdout, stderr: "" });
  const [reader, writer] = await Promise.all([
    publish("2", "events.write events.read"),
    publish("3", "events.write"),
  ]);
  expect(reader).toEqual({ code: 1, stdout, stderr: expect.stringContaining("never be stored") as string });
  expect(writer).toEqual({ code: 1, stdout, stderr: expect.stringContaining("or conflicts") as string });
  for (const { stderr } of [reader, writer])
    expect(stderr).toMatch(new RegExp(`run: weir where events/%2Fshop:1 --at ${weir.topic}/\\d+/\\d+\n$`));
}, 120_000);
