import { type Page } from "playwright-core";
import { expect, it } from "vitest";

import { DeliveryState, RecoveryMode, RecoveryState } from "#gen/weir/v1/delivery_pb.ts";

import { startDeliverRole, WITHOUT_DELIVER_ROLE } from "../support/deliveries/deliver-role.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { button, confirm, expectText, review, rows } from "../support/console/admin.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { CAPTURED, PLACED, reviewPortal, usePortal } from "./portal.ts";

const { suite, operator, openPortal, send, addEndpoint, countOf } = await usePortal(WITHOUT_DELIVER_ROLE);

const expectCount = (page: Page, count: number): Promise<void> =>
  expectText(page.getByRole("dialog").locator("strong"), new RegExp(`^${count}$`));

it("an operator stops a recovery, pauses, cancels by filter, and undoes that", async () => {
  const name = "subscriptions/queue";
  await operator().subscriptions.createSubscription({
    subscriptionId: "queue",
    subscription: { filter: "ext.tenant = bug", destination: { case: "pull", value: {} } },
  });
  await send("bug", PLACED, "1", "2");
  await send("bug", CAPTURED, "3");
  const page = await suite.open(`subscriptions?name=${name}`, { pollsOften: true });
  await button(page, "More actions").click();
  await page.getByRole("menuitem", { name: "Cancel deliveries…" }).click();
  await page.getByLabel("Only events that match").fill("type == a");
  expect(await button(page, "Review plan").isDisabled()).toBe(true);
  await page.getByLabel("Only events that match").fill(`type = "${PLACED}"`);
  await review(page, "backlog-cancel-options");
  await operator().deliveries.recoverDeliveries({
    subscription: name,
    mode: RecoveryMode.ALL,
    since: { seconds: 0n },
    dryRun: false,
  });
  await button(page, "Review plan").click();
  await expectCount(page, 2);
  expect(await button(page, "Cancel deliveries").getAttribute("aria-description")).toMatch(/^Stop the/);
  await page.getByLabel("Pause it first").check();
  await page.getByLabel("Stop it first").check();
  await review(page, "backlog-cancel-plan");
  await confirm(page, "cancel", "Cancel deliveries");
  await expectText(page, "A cancellation is running.");
  await startDeliverRole(suite.weir);
  await expectText(page, /Cancelled 2 deliveries .* still paused/);
  await countOf(name, DeliveryState.CANCELLED).toBe(2);
  expect(await rows(page, "Recoveries").first().innerText()).toMatch(/Cancel\s+Events of any time\s+type = /);
  expect((await operator().deliveries.listRecoveries({ parent: name })).recoveries[1]).toMatchObject({
    state: RecoveryState.CANCELLED,
  });
  await review(page, "backlog-cancelled");

  await button(page, "Undo…").click();
  await expectCount(page, 2);
  await expectText(page.getByRole("dialog"), "The deliveries of the cancellation at");
  await confirm(page, "recover", "Start recovery");
  await countOf(name, DeliveryState.PENDING).toBe(3);

  await expectText(rows(page, "Recoveries").first(), "Completed");
  await button(page, "Recover…").click();
  await page.getByRole("radio", { name: /^Cancelled deliveries/ }).check();
  await page.getByLabel("Only events that match").fill("id = 1");
  await review(page, "backlog-recover-options");
  await button(page, "Review plan").click();
  await expectText(page.getByRole("dialog"), /^id = "?1"?$/);
});

it("an operator sends the events of a search to a tenant's subscription", async () => {
  await using receiver = await startReceiver();
  await startDeliverRole(suite.weir);
  await send("search", PLACED, "before");
  const from = new Date().toISOString();
  await send("search", PLACED, "found");
  await send("search", CAPTURED, "other");
  const name = await addEndpoint("search", "Production", receiver.url);
  const filter = `ext.tenant = "search" type = "${PLACED}" receive_time > now-1h`;
  const page = await suite.open(`events?${new URLSearchParams({ filter, from }).toString()}`);
  await expectText(page, /^1 event$/);
  await review(page, "backlog-search");
  await button(page, "Send these to…").click();
  await page.getByLabel("Subscription", { exact: true }).selectOption(name);
  await review(page, "backlog-send-to");
  await button(page, "Review plan").click();
  await expectCount(page, 1);
  await review(page, "backlog-send-to-plan");
  await confirm(page, "recover", "Start recovery");
  await expectText(rows(page, "Recoveries"), "Completed");
  await countOf(name, DeliveryState.DELIVERED).toBe(1);
  expect(receiver.eventIds()).toEqual(["found"]);
});

it("a tenant discards waiting deliveries by type, and sends some of them after all", async () => {
  await using receiver = await startReceiver();
  await startDeliverRole(suite.weir);
  const name = await addEndpoint("late", "Production", receiver.url);
  await operator().subscriptions.pauseSubscription({ name });
  await send("late", PLACED, "1", "2");
  await send("late", CAPTURED, "3");
  const page = await openPortal("late", `endpoint?name=${name}`);
  const choose = async (type: string): Promise<void> => {
    await page.getByRole("checkbox", { name: "All events" }).uncheck();
    expect(await button(page, "Review plan").isDisabled()).toBe(true);
    await page.getByRole("checkbox", { name: type }).check();
  };
  await button(page, "Discard waiting…").click();
  await choose(PLACED);
  await reviewPortal(page, "discard-options");
  await button(page, "Review plan").click();
  await expectText(page, "We will discard 2 waiting deliveries.");
  await reviewPortal(page, "discard-plan");
  await confirm(page, "discard", "Discard");
  await expectText(page, "Discarded 2 deliveries");
  await reviewPortal(page, "discard-done");

  await button(page, "Discard waiting…").click();
  await page.getByLabel("Until").fill("2020-01-01T00:00");
  await button(page, "Review plan").click();
  await expectText(page, "No waiting delivery matches your choices.");
  await button(page, "Cancel").click();
  await button(page, "Discard waiting…").click();
  await button(page, "Review plan").click();
  await confirm(page, "discard", "Discard");
  await expectText(page, "Discarded 1 delivery");

  await button(page, "Send missed…").click();
  await page.getByRole("radio", { name: "Discarded deliveries" }).check();
  await choose(CAPTURED);
  await reviewPortal(page, "undo-options");
  await button(page, "Review plan").click();
  await expectText(page, "We will send 1 discarded delivery.");
  await reviewPortal(page, "undo-plan");
  await button(page, "Send").click();
  await button(page, "Resume").click();
  await countOf(name, DeliveryState.DELIVERED).toBe(1);
  expect(receiver.eventIds()).toEqual(["3"]);
});

it("a backfill that may repeat events starts only after that is accepted, in the console and the portal", async () => {
  await using receiver = await startReceiver();
  const name = await addEndpoint("again", "Production", receiver.url);
  await send("again", PLACED, "old");
  await queryOnce(
    suite.weir.databaseUrl,
    `with purged as (delete from delivery.delivery where event_id = 'old' returning subscription, stored_at)
     update delivery.queue set purged_until = stored_at from purged where queue.subscription = purged.subscription`,
  );
  const ACCEPT = "Also send events that may have been delivered before";
  const latest = async () => (await operator().deliveries.listRecoveries({ parent: name })).recoveries[0];

  const page = await suite.open(`subscriptions?name=${name}`);
  await button(page, "Recover…").click();
  await page.getByRole("radio", { name: /^Missing deliveries/ }).check();
  await button(page, "Review plan").click();
  await expectCount(page, 1);
  expect(await button(page, "Start recovery").getAttribute("aria-description")).toMatch(/^Accept the/);
  await page.getByLabel(ACCEPT).check();
  await confirm(page, "recover", "Start recovery");
  await expect.poll(latest).toMatchObject({ state: RecoveryState.RUNNING });
  await operator().deliveries.cancelRecovery({ name: (await latest())!.name });

  await startDeliverRole(suite.weir);
  const portal = await openPortal("again", `endpoint?name=${name}`);
  await button(portal, "Send missed…").click();
  await portal.getByRole("radio", { name: "Events never sent" }).check();
  await button(portal, "Review plan").click();
  await expectText(portal, "may already have 1 event");
  expect(await button(portal, "Send").isDisabled()).toBe(true);
  await portal.getByLabel(ACCEPT).check();
  await button(portal, "Send").click();
  await expect.poll(() => receiver.eventIds()).toEqual(["old"]);
});
