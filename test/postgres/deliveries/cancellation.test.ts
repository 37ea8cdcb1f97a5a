import { describe, expect, it } from "vitest";

import { useDatabase } from "../../support/postgres/fixture.ts";
import { createQueue, PULL } from "../../support/deliveries/queue.ts";

const suite = useDatabase();

describe("a cancellation", () => {
  it("lets nothing of an ordered backlog out between its pages", async () => {
    const queue = await createQueue(suite.db, { ordered: true });
    // A page has 250 deliveries (SMALL_STEP_ROWS), so 260 take two.
    await queue.persist(...Array.from({ length: 260 }, (_, index) => queue.event(`e${index}`)));
    await queue.end(await queue.pull(), "RETRYABLE");
    const job = await queue.cancel();
    await queue.store({ later: 0 });
    await job.step();
    expect(await queue.drain()).toEqual([]);
    expect(await job.run()).toMatchObject({ state: "COMPLETED", cancelled: 260n });
    expect(await queue.drain()).toEqual(["later"]);
  });

  it("waits for what was accepted before it, and an undo finds that", async () => {
    const queue = await createQueue(suite.db);
    const accepted = [queue.event("bad1"), queue.event("good"), queue.event("bad2")] as const;
    const job = await queue.cancel('id = "bad*"');
    expect(await job.run()).toMatchObject({ state: "RUNNING", unstored: 3n });
    await queue.persist(accepted[0], accepted[1]);
    expect(await queue.drain()).toEqual(["good"]);
    expect(await job.run()).toMatchObject({ state: "RUNNING", unstored: 1n, cancelled: 1n });
    await queue.persist(accepted[2], queue.event("bad but later"));
    expect(await job.run()).toMatchObject({ state: "COMPLETED", cancelled: 2n });
    expect(await queue.drain()).toEqual(["bad but later"]);
    await (await queue.undo()).run();
    expect(await queue.drain()).toEqual(["bad1", "bad2"]);
  });

  it("is undone by a retry of a delivery that is still leased", async () => {
    const queue = await createQueue(suite.db);
    await queue.store({ a: 0 });
    const leases = await queue.pull();
    await (await queue.cancel()).step();
    await queue.retryAll();
    await queue.end(leases, "RETRYABLE", 0);
    expect(await queue.drain()).toEqual(["a"]);
  });

  it("leaves alone what is retried meanwhile, and frees the rest when it is stopped", async () => {
    const queue = await createQueue(suite.db);
    await queue.store({ retried: 0 });
    const accepted = [queue.event("cancelled"), queue.event("freed")] as const;
    const job = await queue.cancel();
    await job.run();
    await queue.retryAll();
    await queue.persist(accepted[0]);
    await job.run();
    await queue.persist(accepted[1]);
    expect(await queue.drain()).toEqual(["retried"]);
    await job.stop();
    expect(await queue.drain()).toEqual(["freed"]);
  });

  it("neither covers nor awaits the offsets of a topic that was recreated", async () => {
    const queue = await createQueue(suite.db);
    const [reused] = [queue.event("new"), queue.event("gone")];
    const job = await queue.cancel();
    await suite.db.pool.query("update consumer.checkpoint set log_since = now() where topic = $1", [
      queue.topic,
    ]);
    await queue.persist(reused);
    expect(await job.run()).toMatchObject({ state: "COMPLETED", cancelled: 0n });
  });

  it("keeps an event that it covers from replacing an earlier one", async () => {
    const queue = await createQueue(suite.db, { destination: { ...PULL, coalesce: true } });
    await queue.store({ good: 0, bad: 0 });
    const job = await queue.cancel('id = "bad"');
    expect(await queue.drain()).toEqual([]);
    await job.run();
    expect(await queue.drain()).toEqual(["good"]);
  });
});

it("an undo keeps the places of an ordered key's events, and nothing overtakes them while it runs", async () => {
  const queue = await createQueue(suite.db, { ordered: true });
  await queue.store({ created: 0, updated: 0 });
  await (await queue.cancel()).run();
  await queue.store({ deleted: 0 });
  const undo = await queue.undo();
  expect(await queue.drain()).toEqual([]);
  await undo.run();
  expect(await queue.drain()).toEqual(["created", "updated", "deleted"]);
});
