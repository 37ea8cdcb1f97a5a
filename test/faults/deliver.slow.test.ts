import { randomInt } from "node:crypto";
import { expect, onTestFailed, test } from "vitest";

import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { DELIVER_SETTINGS, tortureDelivery } from "./deliver.ts";

const EVENTS = 2_000;
const KILLS = 4;

test(`${EVENTS} events reach 105 flaky webhooks through ${KILLS} SIGKILLs of the worker, and repeat only under the same webhook-id`, async () => {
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
    events: EVENTS,
    customers: 100,
    kills: KILLS,
    parts: ["worker"],
    seed,
    say() {},
  });

  onTestFailed(() => void process.stderr.write(`${JSON.stringify({ seed, ...result })}\n`));
  expect(result).toMatchObject({
    isWell: true,
    killed: { worker: KILLS },
    subscriptions: { all: { accepted: EVENTS, deliveries: { DELIVERED: EVENTS } } },
  });
  expect(result.subscriptions["all"]?.failed).toBeGreaterThan(0);
}, 240_000);
