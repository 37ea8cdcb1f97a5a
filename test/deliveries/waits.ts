import { describe, expect, it, type TestOptions } from "vitest";

import { describeChain } from "../../cli/journey/chain.ts";
import { describeJourney } from "../../cli/journey/format.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { type DeliveryFixture, millis, type TestSubscription } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";

const DAY_MS = 86_400_000;
const RETRY_TOMORROW = { retry: { delays: [millis(DAY_MS), millis(DAY_MS)] } };

/** Tests what Weir says of deliveries that wait, and that its advice works. It uses the Weir of the calling file. */
export function describeWaits(fixture: () => DeliveryFixture, slow: TestOptions): void {
  /** Runs a command that must succeed, and returns all its output. */
  async function weir(command: string): Promise<string> {
    const env = { WEIR_URL: fixture().weir.baseUrl, WEIR_TOKEN: await fixture().weir.token() };
    const result = await runWithEnv(env, command.split(" "));
    expect(result).toMatchObject({ code: 0 });
    return result.stdout + result.stderr;
  }

  const commandsIn = (text: string): string[] =>
    [...text.matchAll(/run: weir (.*)/g)].map((match) => match[1]!);

  async function lease({ name: subscription }: TestSubscription, waitMs = 0) {
    const { deliveries } = await fixture().clients.deliveries.pullDeliveries({
      subscription,
      wait: millis(waitMs),
    });
    return { subscription, ackIds: deliveries.map(({ ackId }) => ackId) };
  }

  /** Checks that `deliveries get` and `where` give this reason and the same commands, and returns the commands. */
  async function adviceFor(queue: TestSubscription, eventId: string, reason: string): Promise<string[]> {
    const { search } = fixture().clients;
    const { name, event, scheduleTime } = await queue.delivery(eventId);
    const texts = [
      await weir(`deliveries get ${name}`),
      describeJourney(await search.getEventJourney({ name: event })),
      // A chain has not stopped at a scheduled delivery.
      ...(scheduleTime ? [] : [describeChain(await search.getEventChain({ name: event }))]),
    ];
    const commands = commandsIn(texts[0]!);
    for (const text of texts) {
      expect(text).toContain(reason);
      expect(commandsIn(text)).toEqual(commands);
    }
    return commands;
  }

  describe("the advice on a delivery", () => {
    it("says what it waits for, and offers a retry only where that helps", async () => {
      const { deliveries } = fixture().clients;
      const queue = await fixture().pull({}, { ordered: true, ...RETRY_TOMORROW });
      await queue.publish({ id: "1", subject: "key" }, { id: "2", subject: "key" });
      const behind = `waits for ${(await queue.delivery("1")).name},`;
      expect(await adviceFor(queue, "1", "waits for a consumer")).toEqual([]);
      expect(await adviceFor(queue, "2", behind)).toEqual([]);
      expect(await weir(`where ${queue.source} 2 --json`)).toContain(behind);

      await deliveries.nackDeliveries(await lease(queue));
      const [retry] = await adviceFor(queue, "1", "An attempt failed");
      await weir(retry!);
      const leased = await lease(queue);
      expect(await adviceFor(queue, "1", "A consumer has pulled it")).toEqual([]);

      await deliveries.releaseDeliveries({ ...leased, dueTime: millis(Date.now() + DAY_MS) });
      expect(await adviceFor(queue, "1", "ahead of its scheduled time")).toEqual([retry]);
      await weir(`subscriptions pause ${queue.name}`);
      for (const reason of [behind, "is paused"]) expect(await adviceFor(queue, "2", reason)).toEqual([]);
    });

    it("brings back one cancelled reminder for its time, and says that a retry is early", async () => {
      const queue = await fixture().pull({}, { delay: millis(DAY_MS) });
      await queue.publish("1", "2", "3");
      const { scheduleTime } = await queue.delivery("2");
      for (const { name } of await queue.deliveries())
        await fixture().clients.deliveries.cancelDelivery({ name });
      const [undo] = await adviceFor(queue, "2", "ahead of its scheduled time");
      expect(await weir(undo!)).toMatch(/^To retry +1$/m);
      await weir(`${undo} --yes`);
      expect(await queue.until("2", "PENDING")).toMatchObject({ scheduleTime });
    });

    it("offers no retry after an erasure, or once the subscription is deleted", slow, async () => {
      const { deliveries, erasures } = fixture().clients;
      const queue = await fixture().pull();
      await queue.publish("failed", "cancelled", "kept");
      await deliveries.cancelDelivery({ name: (await queue.delivery("cancelled")).name });
      await deliveries.rejectDeliveries(await lease(queue));
      await erasures.startErasure({ filter: `source = "${queue.source}" id != "kept"`, dryRun: false });
      for (const id of ["failed", "cancelled"])
        await expect.poll(() => adviceFor(queue, id, "was erased"), { timeout: 20_000 }).toEqual([]);

      const { name } = await queue.delivery("kept");
      await weir(`subscriptions delete ${queue.name} --yes`);
      const text = await weir(`deliveries get ${name}`);
      expect(text).toContain("subscription was deleted");
      expect(commandsIn(text)).toEqual([]);
    });
  });

  describe("retry-now", () => {
    it("is what recover advises, and hands a waiting pull the retries but no postponed delivery", async () => {
      const { deliveries } = fixture().clients;
      const queue = await fixture().pull({}, RETRY_TOMORROW);
      const recover = `deliveries recover ${queue.name} --failed-since now-1h`;
      await queue.publish("postponed");
      await deliveries.nackDeliveries(await lease(queue));
      await deliveries.retryDelivery({ name: (await queue.delivery("postponed")).name });
      await deliveries.releaseDeliveries({ ...(await lease(queue)), dueTime: millis(Date.now() + DAY_MS) });
      expect(await weir(recover)).not.toContain("retry-now");

      await queue.publish("1", "2", "3", "4");
      await deliveries.nackDeliveries(await lease(queue));
      const waiting = lease(queue, 20_000);
      const [advice] = commandsIn(await weir(recover));
      expect(await weir(`${recover} --yes`)).toContain(advice);
      expect(await weir(advice!)).toBe("Waiting retries made due: 4.\n");
      expect((await waiting).ackIds).toHaveLength(4);
      expect(await weir(advice!)).toBe("Waiting retries made due: 0.\n");
    });

    it("sends a webhook's retry, but does not resume a paused subscription", async () => {
      await using receiver = await startReceiver(() => 500);
      const hook = await fixture().webhook({ url: receiver.url }, RETRY_TOMORROW);
      await hook.publish("1");
      await hook.until("1", "RETRYING");
      await weir(`subscriptions retry-now ${hook.name}`);
      await expect.poll(() => hook.delivery("1")).toMatchObject({ attemptCount: 2 });

      await weir(`subscriptions pause ${hook.name}`);
      expect(await weir(`subscriptions retry-now ${hook.name}`)).toMatch(
        /due: 1\. .* paused, so nothing is sent/,
      );
      expect(await weir(`subscriptions get ${hook.name}`)).toMatch(/^State +paused/m);
    });

    it.each([
      ["circuit is open", 500, {}],
      ["is disabled", 410, {}],
      ["asked Weir to wait", 429, { "retry-after": "3600" }],
    ])("says why nothing is sent: %s", async (reason, status, headers) => {
      await using receiver = await startReceiver(
        (_, response) => void response.writeHead(status, headers).end(),
      );
      const hook = await fixture().webhook({ url: receiver.url }, RETRY_TOMORROW);
      await hook.publish("1", "2", "3", "4", "5");
      await expect
        .poll(() => weir(`subscriptions get ${hook.name}`))
        .toMatch(/^State .*(circuit open|disabled|throttled)/m);
      expect(await weir(`subscriptions retry-now ${hook.name}`)).toContain(reason);
      await weir(`subscriptions delete ${hook.name} --yes`);
    });
  });
}
