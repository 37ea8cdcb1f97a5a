import { expect, it } from "vitest";

import { createWeirClient } from "../../sdk/index.ts";
import { store } from "../event-types/fixture.ts";
import { button, confirm, expectText, goTo, review, rows } from "./admin.ts";
import { useConsole } from "./support.ts";

const suite = useConsole();

it("erases an event after showing the plan, and then shows it as erased", async () => {
  const weir = createWeirClient({ baseUrl: suite.weir.baseUrl, token: await suite.weir.token() });
  await store(weir, "com.acme.signed-up", [{ email: "ann@example.com" }, { email: "bob@example.com" }]);
  const page = await suite.open("");
  await goTo(page, "Erasures");
  await expectText(page, "No erasures yet");
  await button(page, "Erase events…").click();
  await page.getByLabel("Filter").fill('data.email = "ann@example.com"');
  await page.getByLabel("Reason").fill("TICKET-42");
  await button(page, "Review plan").click();
  await expect.poll(() => rows(page, "The first events").count()).toBe(1);
  expect(page.url()).not.toContain("ann");
  await review(page, "erasure-plan");
  await confirm(page, "erase", "Erase");
  await expectText(page, "Completed");
  await review(page, "erasure");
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
