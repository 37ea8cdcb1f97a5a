import { execFile } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, inject, test } from "vitest";

import { startReceiver } from "../deliveries/receiver.ts";
import { findPgDump } from "../deploy/programs.ts";
import { createEmptyDatabase } from "../support/database.ts";
import { deleteTopics } from "../support/topic.ts";
import { startWeir, type Weir } from "../support/weir.ts";
import { blocksOf, ROOT } from "./markdown.ts";

const suite = randomUUID().slice(0, 8);
const env = {
  WEIR_KAFKA_BROKERS: inject("kafkaBrokers"),
  WEIR_TOPIC_EVENTS: `test.events.${suite}`,
  WEIR_TOPIC_EVENTS_PARTITIONS: "1",
  WEIR_TOPIC_DEAD_LETTERS: `test.dlq.${suite}`,
  WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
  WEIR_TOPIC_DELIVERY_RESULTS: "off",
  WEIR_TOPIC_DELIVERY_DEAD_LETTERS: "off",
  WEIR_TOPIC_DELIVERY_STATE: "off",
  WEIR_PERSIST_GROUP: `test.persist.${suite}`,
  WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
  WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
};

function block(has: string): string {
  const { text } = blocksOf("docs/backup.md").find((each) => each.text.includes(has))!;
  return text.replaceAll("weir.persist.v1", env.WEIR_PERSIST_GROUP);
}

test.skipIf(findPgDump() === undefined)(
  "following docs/backup.md brings back every event, and repeats a webhook only under its id",
  async () => {
    await using stack = new AsyncDisposableStack();
    const { path: cwd } = stack.use(mkdtempDisposableSync(join(tmpdir(), "weir-backup-")));
    const topics = [env.WEIR_TOPIC_EVENTS, env.WEIR_TOPIC_DEAD_LETTERS];
    stack.defer(() => deleteTopics(env.WEIR_KAFKA_BROKERS, topics));
    const receiver = stack.use(await startReceiver());
    const restored = stack.use(await createEmptyDatabase());

    async function sh(weir: Weir, script: string, databaseUrl = weir.databaseUrl): Promise<string> {
      const own = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token(), WEIR_DATABASE_URL: databaseUrl };
      const prelude = `set -e; weir() { '${process.execPath}' '${ROOT}/cli/weir.mjs' "$@"; }`;
      const options = { cwd, env: { PATH: process.env["PATH"], ...env, ...own } };
      return (await promisify(execFile)("bash", ["-c", `${prelude}\n${script}`], options)).stdout;
    }
    const publish = (weir: Weir, id: string): Promise<string> =>
      sh(weir, `weir publish --source /shop --type placed --id ${id} --data '{"note": "word ${id}"}'`);
    const untilDelivered = (weir: Weir, count: number): Promise<void> =>
      expect
        .poll(async () => (await sh(weir, "weir deliveries list orders --json")).match(/_DELIVERED"/g))
        .toHaveLength(count);

    const original = stack.use(await startWeir({ env }));
    const worker = await original.startWorker();
    await sh(original, `weir subscriptions create orders --webhook ${receiver.url}`);
    await publish(original, "before");
    await untilDelivered(original, 1);
    await sh(original, block("pg_dump"));
    await publish(original, "after");
    await untilDelivered(original, 2);

    await worker.stop();
    await publish(original, "during");
    await sh(original, block("pg_restore"), restored.url);
    await sh(original, block("weir migrate"), restored.url);
    await original.server.stop();
    const weir = stack.use(await startWeir({ env, databaseUrl: restored.url, workers: true }));
    await untilDelivered(weir, 3);

    expect(await sh(weir, block("weir audit"))).toMatch(/accounted for/);
    const found = (await sh(weir, "weir search word")).trim().split("\n");
    expect(found.map((line) => JSON.parse(line).id)).toEqual(["during", "after", "before"]);
    expect(receiver.eventIds().toSorted()).toEqual(["after", "after", "before", "during"]);
    expect(new Set(receiver.requests.map(({ headers }) => headers["webhook-id"])).size).toBe(3);
  },
  180_000,
);
