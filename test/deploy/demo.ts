import { randomBytes } from "node:crypto";
import { tmpdir } from "node:os";
import { expect } from "vitest";

import { freePort } from "../../dev/process/ports.ts";
import { type Run, runWithEnv, startCommand } from "../support/cli/command.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { type Application, poisonedOutbox } from "../support/outbox/application.ts";
import { publish } from "../support/server/poison.ts";
import { startWeir, type Weir } from "../support/weir.ts";

/** A Weir with every feature in use. */
export interface Demo extends AsyncDisposable {
  readonly weir: Weir;
  readonly workersUrl: string;
  /** The application behind the outbox "shop", which starts with one poisoned entry. */
  readonly shop: Application;
  /** Runs a line of sh in which `weir` and the runbook's variables are defined. */
  shell(line: string): Promise<Run>;
  /** Runs a `weir` command in the test's process. */
  cli(...args: string[]): Promise<Run>;
}

/**
 * Starts a server and a worker with an outbox, the webhook subscription "orders", the stored event /shop order-1 and a
 * dead letter. Call it inside a test.
 */
export async function startDemo(settings: Readonly<Record<string, string>> = {}): Promise<Demo> {
  await using stack = new AsyncDisposableStack();
  const shop = stack.use(await poisonedOutbox());
  const receiver = stack.use(await startReceiver());
  const port = await freePort();
  const weir = stack.use(
    await startWeir({
      workers: true,
      env: {
        WEIR_WORKERS_PORT: String(port),
        WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
        WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
        WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
        ...settings,
      },
    }),
  );
  const workersUrl = `http://127.0.0.1:${port}`;
  const env = {
    WEIR_URL: weir.baseUrl,
    WEIR_WORKERS_URL: workersUrl,
    WEIR_TOKEN: await weir.token(),
    WEIR_DATABASE_URL: weir.databaseUrl,
  };
  const shell = (line: string): Promise<Run> =>
    startCommand([], {
      cwd: tmpdir(),
      env,
      shell: `node=$1 cli=$2; weir() { "$node" "$cli" "$@"; }; ${line}`,
    }).ended;
  const cli = (...args: string[]): Promise<Run> => runWithEnv(env, args);

  await expect.poll(async () => (await fetch(`${workersUrl}/readyz`)).ok, { timeout: 60_000 }).toBe(true);
  await publish(weir, [{ partition: 1, value: Buffer.from("not an event") }]);
  for (const args of [
    ["subscriptions", "create", "orders", "--filter", 'source = "/shop"', "--webhook", receiver.url],
    "publish --source /shop --type order.placed --id order-1 --wait".split(" "),
  ]) {
    expect(await cli(...args)).toMatchObject({ code: 0 });
  }
  const owned = stack.move();
  return { weir, workersUrl, shop, shell, cli, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}
