import { expect, test } from "vitest";

import { expectText, goTo } from "../support/console/admin.ts";
import { store } from "./events-traffic.ts";
import { useConsole } from "../support/console/fixture.ts";

const suite = useConsole({ serve: true, env: { WEIR_WORKER_ROLES: "persist" } });

test("a user finds a published event, and sees its payload and its journey", async () => {
  const order = { source: "/shop", type: "com.acme.order.placed" };
  await store(suite.weir, [
    { ...order, subject: "order-7", data: { note: "Leave it at the door" } },
    { ...order, subject: "order-8" },
  ]);
  const page = await suite.open("");
  await goTo(page, "Events");
  const results = page.getByRole("region", { name: "Results" });
  await expectText(results, /^2 events$/);

  await page.keyboard.press("/");
  // The editor is loaded on first use.
  await page.locator(".cm-focused").waitFor();
  await page.keyboard.insertText('subject = "order-7"');
  await page.getByRole("button", { name: "Run the search" }).click();
  await expectText(results, /^1 event$/);
  expect(new URL(page.url()).searchParams.get("filter")).toBe('subject = "order-7"');

  await results.getByText("order-7", { exact: true }).click();
  await expectText(page.getByRole("region", { name: "Payload" }), "Leave it at the door");
  await expectText(page.getByRole("region", { name: "Journey" }), /^Stored$/);
});

test(
  "a link with two filters shows an error instead of the events of one of them",
  { tags: "slow" },
  async () => {
    const page = await suite.open("events?filter=type:order&filter=subject:7");
    await expectText(page, /more than one value for “filter”.* AND/);
    expect(await page.getByRole("region", { name: "Results" }).count()).toBe(0);
    await goTo(page, "Events");
    await page.getByRole("region", { name: "Results" }).waitFor();
  },
);
