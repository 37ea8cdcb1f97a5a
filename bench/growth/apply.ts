import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

import { cpuSince, install } from "../support/installation.ts";
import { ownCpuSeconds } from "../support/process-usage.ts";
import { type Version } from "../support/versions.ts";
import { profiling } from "../support/weir.ts";
import { type GrowthCase } from "./case.ts";
import { store } from "./publishing.ts";

const UNIT = "s of the CPU time of the client, Weir and PostgreSQL";

const filterOf = (n: number): string => `type = "com.acme.order.paid" AND data.customer.id = "c${n}"`;

/** `apply` compares each entry of its file with Weir's subscription. */
export const APPLY_UNCHANGED: GrowthCase = {
  size: 400,
  describe: (size) => `weir subscriptions apply of ${size} entries that are unchanged`,
  counterpart: "for weir subscriptions export",
  unit: UNIT,
  async start(version, stack) {
    const { write, create, apply, command, measure } = await startApplying(version, stack);
    let created = 0;
    return async (size) => {
      write(size);
      while (created < size) await create(created++);
      return { measured: () => measure(apply), plain: () => measure(() => command("export")) };
    };
  },
};

/** `apply` validates each new entry, and compares its filter with the stored events, before it creates any. */
export const APPLY_NEW: GrowthCase = {
  size: 400,
  describe: (size) => `weir subscriptions apply of ${size} new entries`,
  counterpart: "for calls of CreateSubscription",
  unit: UNIT,
  async start(version, stack) {
    const { weir, write, create, apply, measure } = await startApplying(version, stack);
    const fromEmpty = (work: () => Promise<unknown>) => async (): Promise<number> => {
      await weir.query("truncate delivery.subscription cascade");
      return measure(work);
    };
    return async (size) => {
      write(size);
      return {
        measured: fromEmpty(apply),
        plain: fromEmpty(async () => {
          for (let n = 0; n < size; n++) await create(n);
        }),
      };
    };
  },
};

async function startApplying(version: Version, stack: AsyncDisposableStack) {
  const weir = stack.use(await install(version, undefined, {}, { serve: true }));
  await store(
    weir,
    Array.from({ length: 100 }, (_, n) => ({ customer: { id: `c${n}` } })),
  );
  const folder = mkdtempSync(join(tmpdir(), "weir-bench-apply-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true }));
  const file = join(folder, "subscriptions.yaml");
  const env = { ...process.env, WEIR_URL: `http://127.0.0.1:${weir.port}`, WEIR_TOKEN: weir.token };
  const program = [...profiling("cli"), join(version.root, "cli/weir.mjs"), "subscriptions"];
  const command = (...args: readonly string[]) =>
    promisify(execFile)(process.execPath, [...program, ...args], { env, maxBuffer: Infinity });
  return {
    weir,
    command,
    apply: () => command("apply", file, "--yes"),
    write: (size: number): void => {
      const entries = Array.from(
        { length: size },
        (_, n) => `  s${n}:\n    filter: '${filterOf(n)}'\n    pull: {}\n`,
      );
      writeFileSync(file, `subscriptions:\n${entries.join("")}`);
    },
    create: (n: number) =>
      weir.clients.subscriptions.createSubscription({
        subscriptionId: `s${n}`,
        subscription: { filter: filterOf(n), destination: { case: "pull", value: {} } },
      }),
    measure: async (work: () => Promise<unknown>): Promise<number> => {
      const [own, others] = [ownCpuSeconds(), weir.cpuSeconds()];
      await work();
      return Object.values(cpuSince(weir, others)).reduce((a, b) => a + b, ownCpuSeconds() - own);
    },
  };
}
