import { expect, test } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { startWeir, type Weir } from "../support/weir.ts";

function topicLines(weir: Weir): ReturnType<Weir["log"]> {
  return weir.log().filter(({ scope }) => scope === "server.topics");
}

test("unavailable brokers at startup cause one warning that names them and the cause, with the stack at debug level", async () => {
  const port = await freePort(2);
  const [first, second] = [`127.0.0.1:${port}`, `127.0.0.1:${port + 1}`];
  await using weir = await startWeir({
    brokers: `${first},${second}`,
    until: "listening",
    env: { WEIR_LOG_LEVEL: "debug" },
  });
  const levels = (): unknown => topicLines(weir).map(({ level }) => level);
  await expect.poll(levels).toEqual(["warn", "debug"]);
  const [line, more] = topicLines(weir);
  expect(line).toMatchObject({ message: "Cannot check the topics yet" });
  expect(line?.["reason"]).toMatch(
    new RegExp(
      `^Describing the cluster failed at Kafka ${first}, ${second}: .*ECONNREFUSED ${first}: .*ECONNREFUSED ${second}$`,
    ),
  );
  expect(line).not.toHaveProperty("error");
  expect(more).toMatchObject({ error: { name: "KafkaError", stack: expect.stringContaining("\n    at ") } });
});
