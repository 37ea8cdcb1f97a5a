import { execFile } from "node:child_process";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

import { bundledWeir } from "../support/cli/bundled-weir.ts";
import { blocksOf } from "../support/markdown.ts";
import { untilStored } from "./audit.ts";
import { poll } from "../support/kills.ts";
import { type Platform } from "./platform.ts";
import { openPool, queryOnce } from "../support/postgres/query.ts";

/** Runs a script in an operator's shell, and returns its output. Rejects if a command fails. */
export async function runAsOperator(
  platform: Platform,
  script: string,
  cwd: string = tmpdir(),
): Promise<string> {
  const env = { ...platform.env, WEIR_URL: platform.baseUrl, WEIR_TOKEN: platform.token };
  const args = ["--norc", "-c", `set -e; weir() { ${bundledWeir()}; }\n${script}`];
  return (await promisify(execFile)("bash", args, { cwd, env })).stdout;
}

/**
 * Backs Weir up, goes on, and restores it with the commands of the manual. The shop keeps running, and places `orders` more
 * orders, some at each step. Returns how many published events the backup lacked.
 */
export async function backUpAndRestore(platform: Platform, orders: number): Promise<number> {
  const { applicationUrl, databaseUrl } = platform;
  using folder = mkdtempDisposableSync(join(tmpdir(), "weir-backup-"));
  await using application = openPool(applicationUrl, 1);
  const sh = (script: string) => runAsOperator(platform, script, folder.path);
  const blocks = blocksOf("docs/operating/restore.md");
  // The full checklist comes after the short form, which has some of the same commands.
  const follow = (has: string) =>
    sh(blocks.findLast(({ language, text }) => language === "sh" && text.includes(has))!.text);
  const until = (condition: string) =>
    poll(condition, async () => (await application.query(`select from run where ${condition}`)).rows[0]);
  const share = Math.floor(orders / 6);
  const admit = (count = share) => application.query(`update run set admitted = admitted + ${count}`);
  const countLogged = async () =>
    (
      await queryOnce<{ sum: number }>(
        databaseUrl,
        "select sum(end_offset)::int from event_log.partition_range",
      )
    )[0]!.sum;

  await admit();
  await follow("pg_dump");
  // Weir will lose orders that billing has handled, and orders that it has not seen. The restore also undoes the pause.
  await admit();
  await until("admitted = (select count(*) from shop.invoices)");
  await sh("weir subscriptions pause billing");
  await admit();
  await until("admitted = (select count(*) from shop.orders) and not exists (select from weir.outbox)");

  const lost = await platform.whileStopped(async () => {
    const logged = await countLogged();
    const otherDatabase = Object.assign(new URL(databaseUrl), { pathname: "/template1" }).href;
    await queryOnce(otherDatabase, "drop database postgres with (force)");
    await queryOnce(otherDatabase, "create database postgres template template0");
    await admit();
    await follow("pg_restore");
    await follow("weir migrate");
    // Instead of waiting a minute for the reports of the workers that were killed earlier in the run.
    await application.query("update weir.relays set seen_at = seen_at - interval '1 minute'");
    await sh("touch erased.jsonl");
    await admit();
    await follow("--erased");
    return logged - (await countLogged());
  });
  await untilStored(platform);
  await follow("weir audit");
  await admit(orders - 5 * share);
  const released = await follow("--release");
  if (released.includes("WARNING")) throw new Error(released);
  await until("admitted = (select count(*) from shop.orders)");
  return lost;
}
