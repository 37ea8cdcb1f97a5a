import { expect, it } from "vitest";

import { transaction } from "#postgres/db/tx.ts";

import { createWeirClient } from "../../sdk/index.ts";
import { createClients } from "../support/server/clients.ts";
import { store } from "../support/event-types/fixture.ts";
import { button, confirm, expectText, goTo, review, rows } from "../support/console/admin.ts";
import { screenshot, useConsole } from "../support/console/fixture.ts";
import { erase } from "../support/erasures/fixture.ts";
import { openDatabase } from "../support/postgres/fixture.ts";

const suite = useConsole({ serve: true });

it("erases an event after showing the plan, and then shows it as erased", async () => {
  const weir = createWeirClient({ baseUrl: suite.weir.baseUrl, token: await suite.weir.token() });
  await store(weir, "com.acme.signed-up", [{ email: "ann@example.com" }, { email: "bob@example.com" }]);
  const page = await suite.open("erasures");
  await expectText(page, "No erasures yet");
  await button(page, "Erase events…").click();
  await page.getByLabel("Filter").fill('data.email = "ann@example.com"');
  await page.getByLabel("Reason").fill("TICKET-42");
  await button(page, "Review plan").click();
  await expect.poll(() => rows(page, "The first events").count()).toBe(1);
  await expectText(page, "A filter is exact");
  expect(page.url()).not.toContain("ann");
  await review(page, "erasure-plan");
  await confirm(page, "erase", "Erase");
  await expectText(page, "Completed");
  await screenshot(page, "erasure");
  await goTo(page, "Erasures");
  await expect
    .poll(() => rows(page, "Erasures").allInnerTexts())
    .toEqual([expect.stringContaining("TICKET-42")]);

  await goTo(page, "Events");
  await expectText(page, "bob@example.com");
  await page.getByRole("cell", { name: "Erased", exact: true }).click({ force: true });
  await expectText(page, "The payload, subject and extensions were erased");
  await expectText(page, "Erased by alice");
  await review(page, "event-erased");
});

it("cancels an unfinished delivery only if that is chosen", async () => {
  const token = await suite.weir.token();
  await createClients(suite.weir.baseUrl, token).subscriptions.createSubscription({
    subscriptionId: "payouts",
    subscription: { filter: "type = com.acme.ordered", destination: { case: "pull", value: {} } },
  });
  await store(createWeirClient({ baseUrl: suite.weir.baseUrl, token }), "com.acme.ordered", [{ cents: 100 }]);
  const page = await suite.open("erasures");
  await button(page, "Erase events…").click();
  await page.getByLabel("Filter").fill("type = com.acme.ordered");
  await button(page, "Review plan").click();
  await expectText(page, "1 of subscriptions/payouts");
  await review(page, "erasure-deliveries-plan");
  await page.getByLabel("Type erase to confirm").fill("erase");
  const eraseButton = page.getByRole("dialog").getByRole("button", { name: "Erase", exact: true });
  await eraseButton.click();
  await page.getByText("Nothing was erased").waitFor();
  await page.getByLabel("Cancel unfinished or failed deliveries").check();
  await eraseButton.click();
  await expectText(page, "These deliveries were cancelled");
  await expectText(page, "1 of subscriptions/payouts");
});

it("erases by a text, after a dry run that it follows", async () => {
  const weir = createWeirClient({ baseUrl: suite.weir.baseUrl, token: await suite.weir.token() });
  const nearMisses = ["malou", "alou", "blou", "clou"].map((name) => `${name}@example.com`);
  const emails = ["Lou@Example.com", "lou%40example.com", ...nearMisses];
  await store(
    weir,
    "com.acme.wrote",
    emails.map((email) => ({ email })),
  );
  const page = await suite.open("erasures");
  await button(page, "Erase events…").click();
  await page.getByLabel("Containing").fill("lou");
  await button(page, "Review plan").click();
  await expectText(page, "at least 4 characters");
  await page.getByLabel("Containing").fill("lou@example.com");
  await button(page, "Review plan").click();
  await expect.poll(() => rows(page, "The first events").count()).toBe(2);
  expect(page.url()).not.toContain("lou");
  await review(page, "erasure-by-text-plan");
  await confirm(page, "erase", "Erase");
  await expectText(page, "Completed");
  await expectText(page, "Events read");
  await review(page, "erasure-by-text");
  const links = page.locator(".notice").filter({ hasText: "Left alone" }).getByRole("link");
  await expect.poll(() => links.count()).toBe(nearMisses.length);
  await links.last().click();
  await page.getByRole("heading", { name: "Journey" }).waitFor();
  await goTo(page, "Events");
  await expectText(page, "malou@example.com");
  const left = await page.getByText("Lou@Example.com", { exact: false }).allInnerTexts();
  expect(left.map((text) => /\w+@example\.com/i.exec(text)![0]).toSorted()).toEqual(nearMisses.toSorted());
});

it("drops a cached statistic after an erasure, and recalculates it if the erasure ends while it is shown", async () => {
  const weir = createWeirClient({ baseUrl: suite.weir.baseUrl, token: await suite.weir.token() });
  await store(weir, "com.acme.paid", [
    { email: "cy@example.com", amount: 12.25 },
    { email: "di@example.com", amount: 7.75 },
  ]);
  const page = await suite.open("events?filter=type+%3D+com.acme.paid&stats=1&by=data.email&sum=data.amount");
  const groups = () => rows(page, "Groups").allTextContents();
  const before = ["cy@example.com112.25", "di@example.com17.75"];
  await expect.poll(groups).toEqual(before);
  await button(page, "Done").click();
  await goTo(page, "Erasures");
  await button(page, "Erase events…").click();
  await page.getByLabel("Filter").fill('data.email = "cy@example.com"');
  await button(page, "Review plan").click();

  await using db = openDatabase(suite.weir.databaseUrl);
  await transaction(db, async (tx) => {
    // The erasure cannot end while its event is locked.
    await tx.query({ text: "select from events.event for update" });
    await confirm(page, "erase", "Erase");
    await expectText(page, "Last progress");
    await page.goBack();
    await page.goBack();
    await button(page, "Group and sum").click();
    await page.getByLabel("Group by").fill("data.email");
    await page.getByLabel("Sum", { exact: true }).fill("data.amount");
    await button(page, "Calculate").click();
    await expect.poll(groups).toEqual(before);
  });
  await expect.poll(groups).toEqual(["di@example.com17.75", "(none)1–1 erased"]);
  await screenshot(page, "stats-erased");

  await button(page, "Done").click();
  await goTo(page, "Erasures");
  await button(page, "Erase events…").click();
  await page.getByLabel("Filter").fill('data.email = "di@example.com"');
  await button(page, "Review plan").click();
  await confirm(page, "erase", "Erase");
  await expectText(page, "Last progress");
  await expectText(page, "Completed");
  await page.goBack();
  await page.goBack();
  await button(page, "Group and sum").click();
  await expect.poll(() => page.getByLabel("Group by").inputValue()).toBe("data.email");
  await expect.poll(groups).toEqual([]);
  await button(page, "Calculate").click();
  await expect.poll(groups).toEqual(["(none)2–2 erased"]);
});

it("drops the rows that a live tail has kept, after an erasure from elsewhere", async () => {
  const token = await suite.weir.token();
  const weir = createWeirClient({ baseUrl: suite.weir.baseUrl, token });
  await store(weir, "com.acme.called", [{ email: "ed@example.com" }, { email: "flo@example.com" }]);
  const page = await suite.open("events?filter=type+%3D+com.acme.called&live=1");
  await expectText(page, "ed@example.com");
  await erase(createClients(suite.weir.baseUrl, token), 'data.email = "ed@example.com"');
  await goTo(page, "Keys");
  await page.goBack();
  await page.getByRole("cell", { name: "Erased", exact: true }).waitFor();
  await expectText(page, "flo@example.com");
  expect(await page.getByText("ed@example.com").count()).toBe(0);
});
