import { describe, expect, it } from "vitest";

import { runWithEnv } from "../cli/command.ts";
import { type DeliveryFixture, millis, type TestSubscription } from "./fixture.ts";
import { startReceiver } from "./receiver.ts";

const DAY_MS = 86_400_000;
const RETRY_TOMORROW = { retry: { delays: [millis(DAY_MS), millis(DAY_MS)] } };

/** Tests what Weir says of deliveries that wait, and that its advice works. It uses the Weir of the calling file. */
export function describeWaits(fixture: () => DeliveryFixture): void {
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
