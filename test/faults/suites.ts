import { randomInt } from "node:crypto";
import { expect, onTestFailed, test } from "vitest";

import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { DELIVER_SETTINGS, tortureDelivery } from "./deliver.ts";
import { torture, type TortureOptions } from "./torture.ts";

const TAILS = 4;

/** Declares the test that every acknowledged event is stored, although parts of Weir are killed. */
export function testStoringKills({
  eventLog,
  events,
  kills,
  parts,
}: Pick<TortureOptions, "eventLog" | "events" | "kills" | "parts">): void {
  const poison = events / 100;
  test(`${events} events survive ${kills} SIGKILLs of ${parts.join(", ")}: none is lost, duplicated or altered, ${poison} poison records are dead-lettered, every offset is accounted for, and each of ${TAILS} tails sees every event once and in order`, async () => {
    const seed = Math.floor(Math.random() * 2 ** 31);
    const say = (line: string): void => void process.stderr.write(`  faults: ${line}\n`);
    say(`seed ${seed}`);
    const result = await torture({
      events,
      poison,
      dataBytes: 1_500,
      kills,
      parts,
      eventLog,
      tails: TAILS,
      openWriter: false,
      senders: 64,
      seed,
      say,
    });
    say(JSON.stringify(result));
    expect(result).toMatchObject({
      acknowledged: events,
      rows: events,
      lost: [],
      doubled: [],
      altered: [],
      invented: [],
      poison: { acknowledged: poison, lost: [], unlettered: [], invented: [] },
      tails: { complete: events, twice: 0, outOfOrder: 0, invented: 0 },
      audit: { stored: events, deadLetters: result.poison.rows, unaccounted: 0 },
    });
    expect(result.poison.letters).toBe(result.poison.rows);
    expect(Object.values(result.killed).reduce((sum, count) => sum + count, 0)).toBe(kills);
  }, 600_000);
}

/** Declares the test that every event is delivered, although the worker is killed. */
export function testDeliveryKills({ events, kills }: Pick<TortureOptions, "events" | "kills">): void {
  test(`${events} events reach 105 flaky webhooks through ${kills} SIGKILLs of the worker, and repeat only under the same webhook-id`, async () => {
    await using fixture = await startDeliveryFixture({ workers: false, env: DELIVER_SETTINGS });
    const { weir } = fixture;
    let worker = await weir.startWorker();
    const target = {
      baseUrl: weir.baseUrl,
      databaseUrl: weir.databaseUrl,
      token: await weir.token(),
      async killAndRestart() {
        worker.kill();
        await worker.exited;
        worker = await weir.startWorker();
      },
    };
    const seed = randomInt(2 ** 31);

    const result = await tortureDelivery(target, {
      events,
      customers: 100,
      kills,
      parts: ["worker"],
      seed,
      say() {},
    });

    onTestFailed(() => void process.stderr.write(`${JSON.stringify({ seed, ...result })}\n`));
    expect(result).toMatchObject({
      isWell: true,
      killed: { worker: kills },
      subscriptions: { all: { accepted: events, deliveries: { DELIVERED: events } } },
    });
    expect(result.subscriptions["all"]?.failed).toBeGreaterThan(0);
  }, 240_000);
}
