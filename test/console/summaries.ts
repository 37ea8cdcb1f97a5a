import { expect, it } from "vitest";

import { type Clients } from "../support/server/clients.ts";
import { button, confirm, expectText, review, rows } from "../support/console/admin.ts";
import { type ConsoleSuite, HOSTILE_HTML, screenshot } from "../support/console/fixture.ts";

/** Goes through an incident of the idle pull subscription search-index. `send` stores events. */
export function testSummaries(
  suite: ConsoleSuite,
  clientsOf: () => Clients,
  send: (source: string, ...ids: string[]) => Promise<void>,
): void {
  it("says what is failing, who handled it and how the backlog moves, and redoes a group, on a phone", async () => {
    const [{ deliveries }, subscription] = [clientsOf(), "subscriptions/search-index"];
    await send("/search", ...Array.from({ length: 7 }, (_, n) => `page-${n}`));
    async function take(consumer: string, consumerVersion: string) {
      const pulled = await deliveries.pullDeliveries({
        subscription,
        consumer,
        consumerVersion,
        maxCount: 1,
      });
      return { subscription, ackIds: pulled.deliveries.map(({ ackId }) => ackId) };
    }
    const duplicate = await take("laptop:4711", "dev");
    await deliveries.ackDeliveries({ ...duplicate, skippedAckIds: duplicate.ackIds });
    await deliveries.nackDeliveries({
      ...(await take("index-1", "3f2a9c1")),
      error: `No page 1 ${HOSTILE_HTML}`,
      delay: { seconds: 3_600n },
    });
    for (const error of [`No page 22 ${HOSTILE_HTML}`, "The index is read-only"])
      await deliveries.rejectDeliveries({ ...(await take("index-1", "3f2a9c1")), error });

    const page = await suite.open(`subscriptions?name=${subscription}&range=1h`, { pollsOften: true });
    const groups = (title: string) => page.getByRole("region", { name: title }).getByRole("listitem");
    await expectText(groups("What is failing").first(), `No page 22 ${HOSTILE_HTML}`);
    await expectText(groups("What is failing").first(), "1 retrying · 1 failed");
    await expectText(page, /^growing by/);
    expect(await page.getByLabel("Time range").inputValue()).toBe("1h");
    await button(page, "Handled by").click();
    await expectText(groups("Handled by").last(), "laptop:4711, version dev, as alice");
    await expectText(groups("Handled by").last(), "The inbox skipped 1 duplicate.");
    await review(page, "subscription-groups");

    await page.setViewportSize({ width: 390, height: 800 });
    await button(page, "By version").click();
    await expectText(groups("Handled by").first(), /^3f2a9c1$/);
    expect(
      await page.evaluate("(main => main.scrollWidth - main.clientWidth)(document.querySelector('main'))"),
    ).toBe(0);
    await screenshot(page, "subscription-handled-phone");
    await button(groups("Handled by").last(), "Send these again…").click();
    await expectText(page.getByRole("dialog"), "A receiver with an inbox skips");
    await screenshot(page, "subscription-resend-phone");
    await page.keyboard.press("Escape");
    await groups("What is failing").first().getByRole("link", { name: "List" }).click();
    await expect.poll(() => rows(page, "Deliveries").count()).toBe(2);
    await button(groups("What is failing").first(), "Retry these…").scrollIntoViewIfNeeded();
    await screenshot(page, "subscription-errors-phone");
    await button(groups("What is failing").first(), "Retry these…").click();
    await confirm(page, "recover", "Start recovery");
    await expectText(rows(page, "Recoveries"), "Completed");
    const due = await deliveries.pullDeliveries({ subscription, maxCount: 100 });
    expect(due.deliveries.filter(({ attempt }) => attempt > 1)).toHaveLength(2);
    await button(page, "Handled by").click();
    await groups("Handled by").last().getByRole("link", { name: "Sample" }).click();
    await expectText(page, "Skipped, because the inbox had already handled this event.");
  });
}
