import { expect, it } from "vitest";

import { expectText, goTo, review } from "./admin.ts";
import { HOSTILE_HTML, useConsole } from "./support.ts";

const suite = useConsole({ workers: false });

it("shows any user a method's command, and its fields to any depth", async () => {
  const page = await suite.open("", { scope: "events.write" });
  await goTo(page, "API reference");
  await expectText(page, `export WEIR_URL=${suite.weir.baseUrl}`);
  await review(page, "api-reference");

  await page.getByLabel("Find a method").fill("createsubscription");
  await page.keyboard.press("Enter");
  const command = page.getByRole("group", { name: "Create subscription with curl" });
  expect(await command.innerText()).toContain(
    'curl "$WEIR_URL/weir.v1.SubscriptionService/CreateSubscription"',
  );
  await page
    .getByRole("button", { name: /^subscription Subscription/ })
    .first()
    .click();
  await page.getByRole("button", { name: /^webhook Webhook/ }).click();
  await expectText(page, "The most requests in flight across all workers");
  await review(page, "api-reference-method");
});

it("shows a description as text", async () => {
  const page = await suite.open("", { scope: "events.write" });
  await page.route("**/openapi.json", async (route) => {
    const document = (await (await route.fetch()).json()) as { info: object };
    await route.fulfill({ json: { ...document, info: { ...document.info, description: HOSTILE_HTML } } });
  });
  await goTo(page, "API reference");
  await expectText(page, HOSTILE_HTML);
});
