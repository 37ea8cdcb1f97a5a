import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";

import { PROBLEMS_CHANNEL } from "#postgres/alerts/tracking.ts";
import { updateSubscription } from "#postgres/subscriptions/store.ts";

import { createQueue, MINUTE } from "../support/deliveries/queue.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";

const COUNT = 100_000;
const BATCH = 1_000;
const MAX_ALERT_DELAY_MS = 30_000;
const TYPE = "weir.subscription.event_failed";

test(
  "100,000 deliveries that expire at once each publish one event, and delay no alert by 30 seconds",
  { timeout: 5 * MINUTE },
  async ({ annotate }) => {
    // Other kinds of notices are dropped after this time.
    await using fixture = await startDeliveryFixture({ env: { WEIR_TOPIC_DELIVERY_MAX_DELAY: "1s" } });
    await using db = openDatabase(fixture.weir.databaseUrl);
    await using pager = await startReceiver();
    await fixture.webhook({ url: pager.url }, { filter: 'type = "weir.problem.*"' });
    const compensations = await fixture.pull({}, { filter: `type = "${TYPE}"` });
    const queue = await createQueue(db);
    await queue.locked((locked) => updateSubscription(locked, { failureEvents: true }));
    for (let from = 0; from < COUNT; from += BATCH)
      await queue.persist(
        ...Array.from({ length: BATCH }, (_, index) => queue.event(`e${from + index}`, 2 * MINUTE)),
      );

    /** The alert has the subject of the failure events, so it waits behind them in the same partition. */
    async function timeAlert(): Promise<number> {
      const [id, start] = [randomUUID(), performance.now()];
      const finding = { code: "TEST", resource: `subscriptions/${queue.topic}` };
      await db.pool.query("insert into delivery.notice (kind, body) values ('problem', $1)", [
        JSON.stringify({ id, kind: "opened", finding }),
      ]);
      await db.pool.query(`notify ${PROBLEMS_CHANNEL}`);
      await expect.poll(() => pager.eventIds(), { timeout: MAX_ALERT_DELAY_MS }).toContain(id);
      return performance.now() - start;
    }
    const countQueued = async (): Promise<number> =>
      Number(
        (await fixture.clients.subscriptions.getSubscription({ name: compensations.name })).subscription!
          .health!.backlog,
      );

    await queue.setMaxAge(MINUTE);
    const start = performance.now();
    let longestMs = 0;
    while ((await countQueued()) < COUNT) {
      longestMs = Math.max(longestMs, await timeAlert());
      await sleep(2_000);
    }
    await annotate(
      `Published in ${Math.round(performance.now() - start)} ms. The slowest alert took ${Math.round(longestMs)} ms.`,
    );
    const { rows } = await db.pool.query(
      "select count(*)::int as events, count(distinct extensions ->> 'causationid')::int as causes from events.event where type = $1",
      [TYPE],
    );
    expect(rows).toEqual([{ events: COUNT, causes: COUNT }]);
  },
);
