import { setTimeout as sleep } from "node:timers/promises";

import { type Erasure, ErasureState, type WeirAdminClient } from "../../sdk/admin.ts";
import { withoutControls } from "../output/control-characters.ts";
import { plural, showProgress } from "../output/progress.ts";
import { describeReading } from "./format.ts";

export const ERASE_SCOPE = "the scope events.erase";

const POLL_MS = 300;
/** A shorter wait is normal, and not worth a message. */
const QUIET_MS = 2_000;

/** Waits until an erasure has ended, and returns it. Meanwhile it reports progress and delays on standard error. */
export async function follow(client: WeirAdminClient, started: Erasure): Promise<Erasure> {
  const { name } = started;
  const quietUntil = performance.now() + QUIET_MS;
  let erasure = started;
  let reported = "";
  using progress = showProgress(process.stderr, () => `${name}: ${describeProgress(erasure)}`);
  while (erasure.state === ErasureState.RUNNING) {
    await sleep(POLL_MS);
    erasure = (await client.erasures.getErasure({ name })).erasure!;
    if (erasure.state !== ErasureState.RUNNING) break;
    const delay =
      erasure.error === "" ? erasure.waitingFor : `A step failed, and will be retried: ${erasure.error}`;
    if (delay === "" || delay === reported || performance.now() < quietUntil) continue;
    reported = delay;
    progress.clear();
    process.stderr.write(`${name} is waiting. ${withoutControls(delay)}\n`);
  }
  return erasure;
}

function describeProgress(erasure: Erasure): string {
  const { byText, counting, dryRun, counts } = erasure;
  const found = counting && !dryRun ? "counting" : `${plural(counts?.events ?? 0, "event")} so far`;
  return byText ? `${found}; read ${describeReading(erasure)}` : found;
}
