import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Webhook } from "standardwebhooks";
import { expect } from "vitest";

import { startChild, untilReady } from "../../../dev/process/child.ts";
import { freePort } from "../../../dev/process/ports.ts";
import { startReceiver } from "./receiver.ts";
import { START_MS } from "../programs/installed.ts";
import { ROOT, shell, USER_ENV } from "../programs/package.ts";
import { createEmptyDatabase } from "../database.ts";
import { WEBHOOK_SETTINGS } from "./webhook.ts";

const MANUAL = readFileSync(join(ROOT, "docs/operating/running.md"), "utf8");
const STEPS = /^weir subscriptions create first .*\nweir publish .*/m.exec(MANUAL)![0];

/** An installed Weir. */
export interface Installed {
  readonly cwd: string;
  /** The path of its `weir` command. */
  readonly weir: string;
  /** The line of sh that starts it. */
  readonly serve: string;
  readonly env?: NodeJS.ProcessEnv;
}

/** Starts it on an empty database with a host's variables, follows the manual to a signed webhook, and stops it. */
export async function expectFirstWebhook({ cwd, weir, serve, env }: Installed): Promise<void> {
  await using database = await createEmptyDatabase();
  await using receiver = await startReceiver();
  const [PORT, WEIR_ADMIN_KEY] = [String(await freePort()), randomBytes(32).toString("hex")];
  const url = `http://127.0.0.1:${PORT}`;
  const child = await startChild({
    name: "weir serve",
    command: "sh",
    args: ["-c", `exec ${serve}`],
    cwd,
    env: { ...USER_ENV, ...env, ...WEBHOOK_SETTINGS, PORT, DATABASE_URL: database.url, WEIR_ADMIN_KEY },
    logFile: join(cwd, `serve-${PORT}.log`),
  });
  try {
    const isReady = (): Promise<boolean> =>
      fetch(`${url}/readyz`).then(
        ({ ok }) => ok,
        () => false,
      );
    await untilReady(child, isReady, { timeoutMs: START_MS });
    const steps = STEPS.replace(/https:\S+/, receiver.url).replaceAll(/^weir/gm, weir);
    const output = await shell(cwd, `set -e; ${steps}`, {
      ...env,
      WEIR_URL: url,
      WEIR_TOKEN: WEIR_ADMIN_KEY,
    });
    await expect.poll(() => receiver.requests).toHaveLength(1);
    const { body, headers } = receiver.requests[0]!;
    const verified = new Webhook(/whsec_\S+/.exec(output)![0]).verify(
      body,
      headers as Record<string, string>,
    );
    expect(verified).toMatchObject({ data: { amount: 120 } });
    for (const page of ["console", "portal"]) expect((await fetch(`${url}/${page}/`)).status).toBe(200);
  } finally {
    await child.stop();
  }
  expect(child.exit()).toEqual({ code: 0, signal: null });
}
