import { beforeAll, expect, it } from "vitest";

import { EVENT_TYPES } from "../../examples/demo/event-types.ts";
import { createWeirClient, type WeirClient } from "../../sdk/index.ts";
import { runInProcess } from "../support/cli/command.ts";
import { store } from "../support/event-types/fixture.ts";
import {
  button,
  confirm,
  expectNeedsScope,
  expectText,
  goTo,
  review,
  rows,
} from "../support/console/admin.ts";
import { HOSTILE_HTML, screenshot, useConsole } from "../support/console/fixture.ts";

const ORDER = "com.acme.order.placed";

const suite = useConsole({ serve: true, env: { WEIR_WORKER_ROLES: "persist,index,maintain" } });
let weir: WeirClient;
beforeAll(async () => {
  if (suite.weir === undefined) return;
  const { baseUrl } = suite.weir;
  const token = await suite.weir.token();
  weir = createWeirClient({ baseUrl, token });
  for (const [type, { schema, example, ...rest }] of Object.entries(EVENT_TYPES)) {
    const texts = { schema: JSON.stringify(schema, null, 2), example: JSON.stringify(example, null, 2) };
    await weir.eventTypes.updateEventType({ eventType: { name: `eventTypes/${type}`, ...rest, ...texts } });
  }
  await runInProcess(["generate", "--count", "300", "--rate", "1000", "--url", baseUrl, "--token", token]);
  for (const [id, filter] of Object.entries({
    orders: 'type = "com.acme.order.*"',
    others: `type != ${ORDER}`,
  })) {
    const subscription = { filter, destination: { case: "pull", value: {} } } as const;
    await weir.subscriptions.createSubscription({ subscriptionId: id, subscription });
  }
}, 60_000);

it("lists and searches types, and shows the fields and subscriptions of one", async () => {
  await store(weir, ORDER, [EVENT_TYPES[ORDER]!.example]);
  // The demo's schema fits the traffic that the demo sends.
  expect(await weir.eventTypes.checkEvents({ name: `eventTypes/${ORDER}` })).toMatchObject({ invalid: 0 });
  const page = await suite.open("", { scope: "events.read subscriptions.read" });
  await goTo(page, "Event types");
  await expect.poll(() => rows(page, "Event types").count()).toBe(6);
  await review(page, "event-types");
  await page.getByLabel("Search types").pressSequentially("ORDER");
  await expect.poll(() => rows(page, "Event types").count()).toBe(1);
  await page.getByRole("link", { name: ORDER }).click();
  await expect.poll(() => rows(page, "Fields").count()).toBe(6);
  expect(await rows(page, "Fields").nth(1).innerText()).toMatch(
    /currency\s+string\s+An ISO 4217 code.\s+"EUR" \| "USD"/,
  );
  await expect
    .poll(() => rows(page, "Subscriptions").allInnerTexts())
    .toEqual([expect.stringContaining("orders")]);
  await expectNeedsScope(page, "Edit", "types.write");
  await review(page, "event-type");
});

it("infers, checks and saves a schema, and then warns on an event that does not match", async () => {
  const [, odd] = await store(weir, "com.acme.refund", [{ amount: 1 }, { amount: 2.5, [HOSTILE_HTML]: 1 }]);
  const page = await suite.open("event-types?name=eventTypes/com.acme.refund");
  await expectText(page, "No schema yet");
  await review(page, "event-type-undescribed");
  await button(page, "Add a schema").click();
  await button(page, "Infer").click();
  await expectText(page, "Inferred from 2 events");
  await button(page, "Check").click();
  await expectText(page, "Checked 2 events: all valid");
  const editor = page.getByLabel("JSON Schema");
  await editor.fill((await editor.inputValue()).replace('"number"', '"integer"'));
  await button(page, "Check").click();
  await expectText(page, "Checked 2 events: 1 invalid");
  await page.getByLabel("Description").fill(HOSTILE_HTML);
  await page.getByLabel("Example").fill("{}");
  await page.getByLabel("Deprecated").check();
  await button(page, "Save").click();
  await expectText(page, "Does not match the schema at data.amount");
  await review(page, "event-type-editor");
  await page.getByLabel("Example").fill('{"amount": 5}');
  await button(page, "Save").click();
  await expect.poll(() => rows(page, "Fields").count()).toBe(2);
  await expectText(page, HOSTILE_HTML);

  const event = await suite.open(`event?name=${encodeURIComponent(odd!)}`);
  await expectText(event, "data.amount: Must be integer, not number.");
  await expectText(event, "is deprecated");
  await review(event, "event-warnings");

  await button(page, "Edit").click();
  await button(page, "Remove description").click();
  await confirm(page, "remove", "Remove description");
  await rows(page, "Event types").first().waitFor();
  expect(await weir.eventTypes.getEventType({ name: "eventTypes/com.acme.refund" })).toMatchObject({
    eventType: { etag: "" },
  });
});

it("completes the data paths and values of the type that a filter names", async () => {
  const page = await suite.open("events");
  await page.getByRole("textbox", { name: "Filter" }).click();
  await page.locator(".cm-content").waitFor();
  await page.keyboard.type(`type = "${ORDER}" data.`);
  const options = page.getByRole("listbox").locator(".cm-completionLabel");
  await expect.poll(() => options.allInnerTexts()).toContain("data.items[*].product");
  expect(await options.allInnerTexts()).not.toContain("data.celsius");
  await screenshot(page, "filter-data-paths");
  await page.keyboard.type("currency = ");
  await expect.poll(() => options.allInnerTexts()).toEqual(['"EUR"', '"USD"', '"GBP"']);
});
